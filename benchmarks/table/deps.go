package main

import (
	_ "golang.org/x/perf/benchfmt"
	_ "golang.org/x/perf/benchmath"
	_ "gonum.org/v1/plot/plotter"
)
