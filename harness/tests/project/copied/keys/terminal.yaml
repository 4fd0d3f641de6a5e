services:
  app:
    tty: true
