package wasm

import (
	"context"
	"log"
)

// A development server builds its page when it starts. The directory "site" then has main.wasm and wasm_exec.js.
func ExampleBuild() {
	if err := Build(context.Background(), "./page", "site"); err != nil {
		log.Fatal(err)
	}
}
