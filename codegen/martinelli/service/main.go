// Command APP_NAME is the server. README.md says how to run it.
package main

import (
	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"

	"github.com/martinelli-go/martinelli/codegen/martinelli/template/list"
)

//go:generate go tool grainc -openapi openapi.json github.com/martinelli-go/martinelli/codegen/martinelli/template/...

func main() {
	app.Main(app.Config{
		Silo:  silo.Config{Grains: list.Grains(), Rules: list.Rules()},
		Serve: []string{"items", "photos", "list.Janitor"},
	})
}
