# The reference shows every public type, except for the code that Orleans generates.
apiRules:
- exclude: { uidRegex: '^System\.Object', type: Member }
- exclude: { uidRegex: '^OrleansCodeGen\b' }
