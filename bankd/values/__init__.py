"""Plain values that the public modules `errors`, `status` and `types` and the programs are built on."""

TYPE_CHECKING: bool = False  # as in `bankd`, which imports this package: it loads nothing else
if TYPE_CHECKING:
    from collections.abc import Callable

# `json_result` calls each of these with every class that it decorates. So the pure core, which uses such classes, need
# not import what adapts them to other libraries.
result_adapters: "list[Callable[[type], None]]" = []
