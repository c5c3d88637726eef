"""The command quorate-verify."""
import re
import sys
from pathlib import Path

from . import Refused, verify

USAGE = """usage: quorate-verify --policy FILE [--receipt FILE] --status-proof FILE [--max-age 24h] CERT

The receipt is CERT.tlog-proof by default. The command prints "good" or the reason for a refusal.
Exit codes: 0 verified as good, 1 refused, 2 not run, 3 indeterminate."""

SECONDS = {"s": 1, "m": 60, "h": 3600}


def parse(args):
    """Returns the certificate's path and the options. Unlike argparse, it never ends the program with exit code 0."""
    options, files, rest = {}, [], iter(args)
    for arg in rest:
        name, equals, value = arg.partition("=")
        if not arg.startswith("-"):
            files.append(arg)
        elif name not in ("--policy", "--receipt", "--status-proof", "--max-age"):
            raise ValueError(f"unknown option {name}")
        elif name in options:
            raise ValueError(f"{name} is given twice")
        else:
            options[name] = value if equals else next(rest, "")
            if not options[name]:
                raise ValueError(f"{name} needs a value")
    if len(files) != 1 or "--policy" not in options:
        raise ValueError("give --policy and exactly one certificate")
    return files[0], options


def read_inputs(args):
    """Returns the arguments of verify."""
    certificate, options = parse(args)
    age = re.fullmatch("([0-9]{1,9})([smh])", options.get("--max-age", "24h"))
    if not age:
        raise ValueError(f"--max-age {options['--max-age']} is not a duration such as 90s, 10m or 24h")
    return {
        "certificate": Path(certificate).read_bytes(),
        "policy": Path(options["--policy"]).read_bytes(),
        "receipt": Path(options.get("--receipt", certificate + ".tlog-proof")).read_bytes(),
        "status": Path(options["--status-proof"]).read_bytes() if "--status-proof" in options else None,
        "max_age": int(age[1]) * SECONDS[age[2]],
    }


def main():
    """Runs the command, and ends the program. The exit code is 0 only if the certificate was verified as good."""
    try:
        verify(**read_inputs(sys.argv[1:]))
    except Refused as refused:
        print(refused.reason)
        sys.exit(3 if refused.indeterminate else 1)
    except (OSError, ValueError) as error:
        print(f"quorate-verify: {error}\n{USAGE}", file=sys.stderr)
        sys.exit(2)
    print("good")
    sys.exit(0)


if __name__ == "__main__":
    main()
