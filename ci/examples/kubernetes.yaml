# A namespace for `harness hunt --pods`, and an account with the rights of its launcher, such as a
# build server needs. See docs/ci.md.
apiVersion: v1
kind: Namespace
metadata:
  name: hunts
  # The pods need an unconfined seccomp profile, which only this level allows.
  labels: { pod-security.kubernetes.io/enforce: privileged }
---
apiVersion: v1
kind: ServiceAccount
metadata: { name: harness-launcher, namespace: hunts }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: harness-launcher, namespace: hunts }
rules:
  - { apiGroups: [batch], resources: [jobs], verbs: [create, get, list, delete] }
  - { apiGroups: [""], resources: [pods], verbs: [get, list, delete] }
  - { apiGroups: [""], resources: [pods/exec], verbs: [create] }
  - { apiGroups: [""], resources: [pods/log], verbs: [get] }
  - { apiGroups: [""], resources: [configmaps], verbs: [create, get, patch] }
  - { apiGroups: [""], resources: [secrets], verbs: [create] }
  - { apiGroups: [""], resources: [events], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: harness-launcher, namespace: hunts }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: harness-launcher }
subjects: [{ kind: ServiceAccount, name: harness-launcher, namespace: hunts }]
