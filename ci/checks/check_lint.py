"""Each workflow and example passes a linter or schema of its kind, which refuses a spoilt copy."""

from pathlib import Path

from common import fresh, run

work = fresh("lint")
run("actionlint")
run("check-jsonschema", "--builtin-schema=vendor.github-workflows", *Path(".github/workflows").iterdir())
print("workflows: actionlint, and GitHub's schema")

GROOVY = ["npm-groovy-lint", "--noserver", "--no-insight", "--config=recommended-jenkinsfile", "--failon=error"]
for name, linter, spoil in [
    ("github.yml", ["actionlint"], ("target:", "targets:")),
    ("github-secrets.yml", ["actionlint"], ("kubeconfig:", "kube-config:")),
    ("github-application.yml", ["actionlint"], ("runs-on:", "run-on:")),
    ("gitlab-ci.yml", ["check-jsonschema", "--builtin-schema=vendor.gitlab-ci"], ("junit:", "unit:")),
    ("kubernetes.yaml", ["kubernetes-validate", "--strict"], ("apiGroups", "groups")),
    ("Jenkinsfile", GROOVY, ("} } }", "} }")),
]:
    text = Path("ci/examples", name).read_text()
    if name == "github.yml":
        assert len(text.splitlines()) <= 10, f"{name} has more than ten lines"
        assert text in Path("docs/ci.md").read_text(), f"docs/ci.md shows another {name}"
    # actionlint knows the inputs of a workflow in the same repository alone.
    text = text.replace("OWNER/REPOSITORY/.github", "./.github").replace(".yml@vVERSION", ".yml")
    for content, code in [(text, 0), (text.replace(*spoil), 1)]:
        (work / name).write_text(content)
        run(*linter, work / name, codes=[code])
    print(f"{name}: {linter[0]}")
