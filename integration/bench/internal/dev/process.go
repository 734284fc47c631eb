package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/integration/internal/child"
)

// This file starts martinelli dev as a child process, and polls one method over HTTP. measure uses it to see when an edit
// has taken effect.

// dev is a running martinelli dev.
type dev struct {
	process    *child.Process
	url, token string
}

var livePage = regexp.MustCompile(`(http://\S+)/_dev/live/`)

// startDev returns when dev has built everything, the offline node too.
func startDev(ctx context.Context, dir string, progress io.Writer) (*dev, error) {
	d := &dev{}
	isBuilt := false
	ready := make(chan struct{}) // closed when dev has built everything and d.url is set
	take := func(line []byte) bool {
		if isBuilt && d.url != "" {
			return true
		}

		text := string(line)
		fmt.Fprintln(progress, text)
		if match := livePage.FindStringSubmatch(text); match != nil {
			d.url = match[1]
		}

		isBuilt = isBuilt || strings.Contains(text, "the offline node is ready")
		if isBuilt && d.url != "" {
			close(ready)
		}

		return true
	}

	options := child.Options{Command: []string{"go", "tool"}, Dir: dir, Log: progress, Take: take}
	process, err := child.StartTool(ctx, options, "martinelli", "dev", "--http", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	d.process = process

	select {
	case <-ready:
	case <-process.Drained(): // dev has ended, so the request below fails
	}

	d.token, err = d.ask(ctx, http.MethodGet, "/_dev/token?name=ada")
	if err != nil {
		d.stop()
		return nil, errors.Join(errors.New("dev has not started"), err)
	}

	return d, nil
}

func (d *dev) stop() {
	_ = d.process.Signal(os.Interrupt)
	<-d.process.Exited()
}

// await calls a method of the template's grain until it gives that answer.
func (d *dev) await(ctx context.Context, method, answer string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()

	for {
		got, err := d.ask(ctx, http.MethodPost, "/api/grains/list.Janitor/main/"+method)
		if strings.Contains(got, answer) {
			return nil
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("the method still answers %q: %w", got, errors.Join(err, ctx.Err()))
		case <-time.After(50 * time.Millisecond):
		}
	}
}

func (d *dev) ask(ctx context.Context, method, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, d.url+path, nil)
	if err != nil {
		return "", err
	}

	request.Header.Set("Authorization", "Bearer "+d.token)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()

	text, err := io.ReadAll(answer.Body)
	return string(text), err
}
