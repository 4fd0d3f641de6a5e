services:
  app:
    env_file: [parts/app.env, { path: absent.env, required: false }]
    environment:
      OF_PROJECT: ${WORD}
      DOLLARS: $$WORD and $$$$
      WITH_DEFAULT: ${UNSET:-default}
      EMPTY: ""
      WORD:
