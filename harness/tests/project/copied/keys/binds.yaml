services:
  app:
    volumes: ["./templates:/seen/templates", "./parts/word:/seen/word:ro", /seen/anonymous]
