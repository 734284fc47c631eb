// Command theatre is the program of package theatre.
package main

import (
	"os"

	"github.com/martinelli-go/martinelli/integration/compat/testdata/format2/theatre"
)

func main() { os.Exit(theatre.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr)) }
