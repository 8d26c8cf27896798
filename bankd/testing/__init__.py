"""Banks for the tests of applications (docs/test-your-code.md). pytest imports this at every start, so it is empty."""
