package part

import "github.com/coterie-go/coterie/internal/snap"

// Fit is a snap.Fit for members that have numbers.
type Fit = snap.Fit[int]
