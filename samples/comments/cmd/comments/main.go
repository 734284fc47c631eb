// Command comments is a silo of one region. It serves the comments on wines as JSON. "comments help" lists its settings.
package main

import (
	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/samples/comments"
)

func main() {
	app.Main(app.Config{
		Silo:  silo.Config{Grains: comments.Grains(), Rules: []rules.Rule{rules.CallAll(comments.GetWine, rules.SignedIn)}},
		Serve: []string{"comments.Wine"},
	})
}
