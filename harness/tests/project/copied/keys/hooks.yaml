services:
  app:
    environment: { AWAIT_HOOK: /seen/shared/hook }
    post_start: [{ command: [sh, -c, "echo $$WHO >>/seen/shared/hook"], environment: [WHO=hook] }]
