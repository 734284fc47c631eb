// Toolexec wraps Go's compiler and linker for replay.Build, through the go command's flag -toolexec.
//
//	toolexec compile DIR DIGEST TOOL ARGS...   compiles the runtime with the patched files in DIR
//	toolexec link ARCHIVE TOOL ARGS...         links with ARCHIVE in place of the runtime
//
// The flag -overlay would be simpler, but it recompiles every package, and refuses a downloaded toolchain.
// This file is built alone, so it imports only the standard library.
package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	var err error
	if args := os.Args[2:]; os.Args[1] == "compile" {
		err = compile(args[0], args[1], args[2], args[3:])
	} else {
		err = link(args[0], args[1], args[2:])
	}

	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func compile(dir, digest, tool string, args []string) error {
	if !is(tool, "compile") {
		return run(tool, args)
	}

	if slices.Contains(args, "-V=full") {
		// The compiler's version is a part of each key in the build cache. So no other build can find the patched runtime there.
		version, err := exec.Command(tool, args...).Output()
		fmt.Printf("%s replay=%s\n", strings.TrimSpace(string(version)), digest)
		return err
	}

	if os.Getenv("TOOLEXEC_IMPORTPATH") != "runtime" {
		return run(tool, args)
	}
	if slices.Contains(args, "-race") {
		return errors.New("the race detector schedules goroutines at random")
	}

	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}

	for _, file := range files {
		path := filepath.Join(dir, file.Name())
		if i := slices.IndexFunc(args, func(arg string) bool { return filepath.Base(arg) == file.Name() }); i >= 0 {
			args[i] = path
		} else if file.Name() == "replay.go" { // the others are for another operating system
			args = append(args, path)
		}
	}

	// File names are a part of the export data, so the patched files take the names of the originals.
	rewrites := slices.Index(args, "-trimpath") + 1
	original := "$GOROOT/src/runtime"
	if strings.Contains(args[rewrites], "=>runtime;") { // go build -trimpath
		original = "runtime"
	}

	args[rewrites] = dir + "=>" + original + ";" + args[rewrites]
	return run(tool, args)
}

var runtimeEntry = regexp.MustCompile(`(?m)^packagefile runtime=.*$`)

// link edits the linker's list of archives. The linker refuses the new archive if its export data differ from the old one's.
func link(archive, tool string, args []string) error {
	if i := slices.Index(args, "-importcfg"); i >= 0 && is(tool, "link") {
		list, err := os.ReadFile(args[i+1])
		if err != nil {
			return err
		}

		list = runtimeEntry.ReplaceAllLiteral(list, []byte("packagefile runtime="+archive))
		if err := os.WriteFile(args[i+1], list, 0o600); err != nil {
			return err
		}
	}

	return run(tool, args)
}

func is(tool, name string) bool { return strings.TrimSuffix(filepath.Base(tool), ".exe") == name }

func run(tool string, args []string) error {
	cmd := exec.Command(tool, args...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}
