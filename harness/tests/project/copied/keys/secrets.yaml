services:
  app:
    secrets: [of-file, { source: of-variable, target: word, mode: 0440 }]
secrets:
  of-file: { file: parts/word }
  of-variable: { environment: WORD }
