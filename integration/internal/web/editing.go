package web

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/grains/variable"
)

// This file declares the texts and lists that tests edit over HTTP and with the TypeScript client. Rules uses calm to refuse
// some insertions.

// Sheet has a text and a list as parts.
//
//crdt:lattice
type Sheet struct {
	Title *crdt.Text
	Rows  *crdt.MovableList[string]
}

// Nobody reads the text "vault", or inserts an exclamation mark into Texts or Columns.
var (
	Texts   = variable.By[string](variable.Text("texts"))
	Steps   = variable.By[string](variable.List[Card]("steps"))
	Columns = variable.By[string](variable.MovableList[string]("columns"))
	Sheets  = variable.By[string](variable.Of[*Sheet]("sheets"))
)

func calm(_ context.Context, _ rules.Request[string], inserted string) (bool, error) {
	return !strings.Contains(inserted, "!"), nil
}
