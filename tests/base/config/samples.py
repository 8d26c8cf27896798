"""A configuration that loads."""

GOOD = """\
[node]
id = "n1"
data_dir = "data/n1"
[cluster]
name = "main"
bootstrap = ["n1=127.0.0.1:7401", "n2=127.0.0.1:7411", "n3=127.0.0.1:7421"]
[gateway]
endpoints = ["127.0.0.1:7401"]
"""
