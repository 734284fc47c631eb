package dev

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

// This file starts martinelli dev as a child process, and polls one method over HTTP. measure uses it to see when an edit
// has taken effect.

// dev is a running martinelli dev.
type dev struct {
	cmd        *exec.Cmd
	url, token string
}

var livePage = regexp.MustCompile(`(http://\S+)/_dev/live/`)

// startDev returns when dev has built everything, the offline node too.
func startDev(ctx context.Context, dir string, progress io.Writer) (*dev, error) {
	d := &dev{cmd: exec.CommandContext(ctx, "go", "tool", "martinelli", "dev", "--http", "127.0.0.1:0")}
	d.cmd.Dir = dir
	d.cmd.Stderr = progress
	output, err := d.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := d.cmd.Start(); err != nil {
		return nil, err
	}

	isReady := false
	for lines := bufio.NewScanner(io.TeeReader(output, progress)); !(isReady && d.url != "") && lines.Scan(); {
		if match := livePage.FindStringSubmatch(lines.Text()); match != nil {
			d.url = match[1]
		}
		isReady = isReady || strings.Contains(lines.Text(), "the offline node is ready")
	}

	go io.Copy(io.Discard, output)
	d.token, err = d.ask(ctx, http.MethodGet, "/_dev/token?name=ada")
	if err != nil {
		d.stop()
		return nil, errors.Join(errors.New("dev has not started"), err)
	}

	return d, nil
}

func (d *dev) stop() {
	_ = d.cmd.Process.Signal(os.Interrupt)
	_ = d.cmd.Wait()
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
