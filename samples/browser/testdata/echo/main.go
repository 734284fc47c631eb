// Echo prints its arguments, and exits with 3.
package main

import "os"

func main() {
	for _, arg := range os.Args[1:] {
		println(arg)
	}
	os.Exit(3)
}
