"""Generate a random plan from a seed. `plan` is the entry point, and each other module draws one aspect.

- A *teller* is a generator of client requests.
- A *grant* is an account with a little money and a `spend_until` time, its end.
- A choice that is listed several times, as in `*[self._submit] * 5`, is that much more likely.
"""
