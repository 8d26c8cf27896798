"""`bankd unit` and `bankd healthcheck`, for running a node or a gateway under systemd or in a container."""

import argparse
import re
import sys
from pathlib import Path
from typing import Final

from bankd.base.config import Role, load_config
from bankd.base.terminal.output import show
from bankd.base.terminal.parser import Command, Parser, UsageError
from bankd.cli.commands.options import UNUSED_OFFLINE, declare_config, load, warn_of_unused_overrides
from bankd.errors import Exit

USER: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,30}")  # the user names that systemd accepts


def declare_gateway(parser: Parser) -> None:
    parser.flags.add_argument("--gateway", action="store_true", help="for the gateway, not for the node")


def declare_unit(parser: Parser) -> None:
    parser.arguments.add_argument(
        "config", metavar="CONFIG", nargs="?", default="bankd.toml", help="a TOML file; default: bankd.toml"
    )
    declare_gateway(parser)
    parser.flags.add_argument(
        "--user", metavar="NAME", default="bank", help="the user that runs it, and owns its files; default: bank"
    )


def unit(options: argparse.Namespace) -> int:
    from bankd.cli.provision.unit import unit as render_unit

    if USER.fullmatch(options.user) is None:
        raise UsageError(f"--user: {options.user!r} cannot be the name of a user")
    role = Role.GATEWAY if options.gateway else Role.NODE
    # Ignore this shell's environment variables, because the service will not have them.
    config = load_config(options.config, environ={}, role=role).config
    text = render_unit(config, role, bankd_script_path(), options.config, Path.cwd(), options.user)
    show(text, end="", verbatim=True)
    return Exit.OK


def bankd_script_path() -> str:
    """Return the absolute path of the `bankd` script: as it was invoked, or else next to the Python interpreter."""
    invoked = Path(sys.argv[0]).absolute()
    return str(invoked if invoked.name == "bankd" else Path(sys.executable).with_name("bankd"))


UNIT: Final = Command(
    "unit",
    "Print a systemd unit for a node or gateway in this folder.",
    ("bankd unit n1.toml | tee /etc/systemd/system/bankd.service", "bankd unit gateway.toml --gateway"),
    declare_unit,
    unit,
    details="""\
The service may write only to its data directory. A node counts as started when
it has applied its log, or after 10 seconds without a leader. systemd restarts
it if /livez fails for about a minute.""",
)


def declare_healthcheck(parser: Parser) -> None:
    declare_config(parser)
    declare_gateway(parser)


def healthcheck(options: argparse.Namespace) -> int:
    from bankd.cli.provision.healthcheck import check_health

    role = Role.GATEWAY if options.gateway else Role.NODE
    config = load(options, role).config
    warn_of_unused_overrides(options, (*UNUSED_OFFLINE, "storage."))
    is_healthy, message = check_health(config, role)
    show(message)
    return Exit.OK if is_healthy else Exit.UNHEALTHY


HEALTHCHECK: Final = Command(
    "healthcheck",
    "Probe a running node or gateway; exit code 8 if it fails.",
    ("bankd healthcheck bankd.toml", "bankd healthcheck gateway.toml --gateway"),
    declare_healthcheck,
    healthcheck,
)
