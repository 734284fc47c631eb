package main

import (
	"bytes"
	"context"
	"regexp"
	"strings"
)

// This file shows the web frontend's type errors, which Vite ignores. The frontend's own TypeScript compiler runs in watch mode in
// parallel with the builds, so no reload waits for it. session.serve receives the result of each check.

const typeScript = "node_modules/typescript/bin/tsc"

var (
	// checkStarted and checkEnded match the lines that tsc prints around each check, after the time of day.
	checkStarted = regexp.MustCompile(`Starting (incremental )?compilation`)
	checkEnded   = regexp.MustCompile(`Found \d+ errors?\. Watching`)
	// errorPosition matches the beginning of an error, such as "List.tsx(3,7)".
	errorPosition = regexp.MustCompile(`^(\S.*?)\((\d+),(\d+)\)(: error )`)
)

// startTypeCheck starts tsc, if the frontend has it and a tsconfig.json. It ends with the session's process group.
func (s *session) startTypeCheck(ctx context.Context) error {
	if !exists(s.path("web", "tsconfig.json")) || !exists(s.path("web", typeScript)) {
		return nil
	}

	cmd := s.command(ctx, "web", "node", typeScript, "--noEmit", "--watch", "--preserveWatchOutput", "--pretty", "false", "--locale", "en")
	s.typeChecks = make(chan string, 1) // it holds the latest result, so tsc never waits for a build
	cmd.Stdout = &checkReader{results: s.typeChecks}
	p, err := s.group.Start(cmd)
	if err != nil {
		return err
	}

	s.typeCheckEnded = p.Ended()
	return nil
}

// checkReader parses the output of tsc, and sends the errors of each check to results, or "" if there are none.
type checkReader struct {
	results chan string
	partial []byte // the start of an incomplete line
	errors  strings.Builder
}

func (r *checkReader) Write(text []byte) (int, error) {
	r.partial = append(r.partial, text...)
	for {
		line, rest, found := bytes.Cut(r.partial, []byte("\n"))
		if !found {
			return len(text), nil
		}

		r.read(strings.TrimRight(string(line), "\r"))
		r.partial = rest
	}
}

func (r *checkReader) read(line string) {
	switch {
	case line == "":
	case !strings.Contains(line, "error TS") && checkStarted.MatchString(line):
		r.errors.Reset()
	case !strings.Contains(line, "error TS") && checkEnded.MatchString(line):
		select {
		case <-r.results:
		default:
		}
		r.results <- strings.TrimSpace(r.errors.String())
	default:
		r.errors.WriteString(errorPosition.ReplaceAllString(line, "web/$1:$2:$3$4") + "\n")
	}
}

// showTypeCheck shows the result of a check in the terminal, and in the browser unless that shows a failed build.
func (s *session) showTypeCheck(typeErrors string) error {
	problem := ""
	if typeErrors != "" {
		problem = "TypeScript has found errors:\n" + typeErrors + "\n\nThe page still runs, but martinelli build will fail."
	}

	if problem == s.typeProblem {
		return nil
	}

	s.typeProblem = problem
	var err error
	switch {
	case s.failed:
	case problem != "":
		err = s.vite.showProblem(problem)
	default:
		err = s.showGoodBuild() // only a reload removes the errors from the page
	}

	if problem == "" {
		problem = "TypeScript finds no more errors"
	}

	s.logf("%s", problem)
	return err
}
