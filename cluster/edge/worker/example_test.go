package worker

import "github.com/martinelli-go/martinelli/grains"

// A main of your own adds a process to what "wasmc -worker" would generate.
func ExampleConfig() {
	var (
		shared    []grains.Kind // what the generated function Shared returns
		schema    *Schema       // what the generated function GrainSchema returns
		recommend grains.Kind   // what Kind of the process returns
	)

	c := Config{
		Grains:  append(shared, recommend),
		Schemas: []*Schema{schema},
		Types:   []Type{Set(), Counter()}, // only those that the variables have, since each makes the download larger
	}

	_ = c // give it to Run, which exists only with GOOS=js
}
