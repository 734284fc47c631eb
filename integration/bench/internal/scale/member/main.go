// Command member is a process that runs nothing but an overlay node, for bench scale. It is a program of its own,
// because its resident memory has a bar.
//
// Its arguments are the addresses of contacts. It prints its own address, and answers each line of its standard input
// with its links and its number of deliveries. The line "broadcast" also makes it broadcast. It ends with its input.
package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"

	"github.com/martinelli-go/martinelli/cluster/overlay"
	overlayhost "github.com/martinelli-go/martinelli/cluster/overlay/host"
)

func main() {
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serve() error {
	node, err := overlayhost.Start(overlayhost.Config{Name: "benchscale", Listen: "127.0.0.1:0", Join: os.Args[1:]})
	if err != nil {
		return err
	}
	defer node.Stop()

	fmt.Println(node.Self().Addr)
	for orders := bufio.NewScanner(os.Stdin); err == nil && orders.Scan(); {
		if orders.Text() == "broadcast" {
			if err := node.Broadcast(overlay.Everybody, make([]byte, 100)); err != nil {
				return err
			}
		}

		err = json.NewEncoder(os.Stdout).Encode(struct {
			overlay.Report
			Delivered int
		}{overlay.Report{Peer: node.Self(), Links: node.Neighbours(overlay.Everybody)}, node.Stats().Delivered})
	}

	return err
}
