package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
)

// saved is a finished run on disk. It counts only for the program and the data that made it.
type saved struct {
	Build  string       `json:"build"`
	Result trial.Result `json:"result"`
}

// runAll returns the results of all settings. It runs those that an earlier command has not finished.
func (p *plan) runAll(ctx context.Context, stderr io.Writer) (results []trial.Result, err error) {
	dir := filepath.Join(p.out, "runs")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("%w: choose another directory with --out", err)
	}

	program, err := fingerprint()
	if err != nil {
		return nil, err
	}

	shown := newProgress(stderr, len(p.settings))
	defer shown.end()

	for _, s := range p.settings {
		file, build := filepath.Join(dir, s.Name()+".json"), program
		if isWine(s) {
			build += fmt.Sprintf("+%x", p.wines.Hash())
		}

		var run saved
		b, err := os.ReadFile(file)
		kept := err == nil && json.Unmarshal(b, &run) == nil && run.Build == build && run.Result.Setting == s && run.Result.Failure == ""
		if !kept {
			shown.begin(s)
			result, err := trial.Run(ctx, s, trial.Options{Wines: p.wines, Memory: true, Progress: shown.advance})
			if ctx.Err() != nil {
				return nil, fmt.Errorf("interrupted after %d of %d runs: the same command goes on from there", len(results), len(p.settings))
			} else if err != nil {
				return nil, fmt.Errorf("%s: %w", s.Name(), err)
			}

			run = saved{build, result}
			if err := replaceFile(file, encode(run)); err != nil {
				return nil, err
			}
		}

		results = append(results, run.Result)
		shown.done(run.Result, kept)
	}

	return results, nil
}

// fingerprint identifies this build.
func fingerprint() (string, error) {
	exe, err := os.Executable()
	if err != nil {
		return "", err
	}

	b, err := os.ReadFile(exe)
	return fmt.Sprintf("%.8x", sha256.Sum256(b)), err
}

// replaceFile never leaves half a file under that name.
func replaceFile(file string, b []byte) error {
	if err := os.WriteFile(file+".tmp", b, 0o644); err != nil {
		return err
	}
	return os.Rename(file+".tmp", file)
}
