//go:build !unix

package browser

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
)

func startGroup(*exec.Cmd) error {
	return fmt.Errorf("the browser is driven over pipes, so run this on Linux or macOS: %w", errors.ErrUnsupported)
}

func killGroup(leader *os.Process) { _ = leader.Kill() }
