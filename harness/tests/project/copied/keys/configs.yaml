services:
  app:
    configs:
      - { source: of-file, target: /seen/of-file }
      - { source: inline, target: /seen/inline }
      - { source: of-variable, target: /seen/of-variable }
configs:
  of-file: { file: parts/word }
  inline: { content: "${WORD} costs 5$$" }
  of-variable: { environment: WORD }
