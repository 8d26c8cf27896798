"""The benchmarks. README.md in this folder names their commands."""
