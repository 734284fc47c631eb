package files_test

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
)

var Photos = files.Of("photos", files.Limits{Size: 10 << 20, Quota: 1 << 30})

var (
	ctx context.Context
	s   grains.Caller // a silo, or a grain
)

func Example() {
	portrait, err := os.Open("portrait.png")
	if err != nil {
		fmt.Println(err)
		return
	}
	defer portrait.Close()

	photo := Photos.At(s, "alice/portrait")
	if _, err := photo.Put(ctx, portrait, files.Options{Type: "image/png", Owner: "alice"}); err != nil {
		fmt.Println(err)
		return
	}

	r, err := photo.Open(ctx)
	if err != nil {
		fmt.Println(err)
		return
	}
	defer r.Close()

	n, err := io.Copy(io.Discard, r)
	fmt.Println(n, "of", r.Size, "bytes of", r.Type, err)
}
