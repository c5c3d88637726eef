"""Runs the command quorate-verify for "python3 -m quorate_verify"."""
from .command import main

main()
