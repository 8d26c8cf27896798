"""The arguments of `create_app` that admit every request."""


async def everyone(_):
    return True


async def tester(_):
    return "tester"


READERS = {"roles": {"reader": everyone}}
WRITERS = {"roles": {"admin": everyone}, "caller": tester}
