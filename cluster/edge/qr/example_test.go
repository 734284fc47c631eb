package qr_test

import (
	"fmt"
	"log"
	"strings"

	"github.com/martinelli-go/martinelli/cluster/edge/qr"
)

// A page draws an invitation, and puts the picture into its document.
func ExampleSVG() {
	invitation := "MEET0123456789" // what Text of an edge.Meeting returns
	picture, err := qr.SVG(invitation)
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(strings.HasPrefix(picture, "<svg "))
	// Output: true
}
