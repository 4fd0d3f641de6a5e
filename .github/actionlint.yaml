paths:
  .github/workflows/broker.yml:
    ignore:
      # GitHub has these, and actionlint does not know them: https://github.com/actions/runner/issues/2417
      - 'property "workflow_(repository|sha|ref)" is not defined'
