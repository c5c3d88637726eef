package main

import "slices"

// bugs lists every planted bug. Only the packages that order, sign and store the log have them.
var bugs = slices.Concat(commitBugs, cosignBugs, orderBugs, nodeBugs, durableBugs)
