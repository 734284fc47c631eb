// Package papers has the variables of bench text.
package papers

import "github.com/martinelli-go/martinelli/grains/variable"

//go:generate go tool grainc .

// Texts are typed into. No view reads them.
var Texts = variable.By[string](variable.Text("texts"))
