// Command theatre writes a directory: theatre store DIR.
package main

import (
	"context"
	"log"
	"os"

	"github.com/martinelli-go/martinelli/integration/compat/testdata/format7b/theatre"
)

func main() {
	if err := theatre.Store(context.Background(), os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
