"""Text for people and from people: addresses, units, amounts, files, commands, and the causes of refusals."""
