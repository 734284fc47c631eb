package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/require"
)

var (
	randomSeed = flag.Uint64("random.seed", 0, "the seed of the random interfaces; 0 takes one that was not there before")
	randomLong = flag.Bool("random.long", false, "a hundred random interfaces in six packages, in place of 24 in three")
	randomTS   = flag.Bool("random.ts", false, "fail if the values cannot pass through TypeScript, because cluster/web has no node_modules")
	randomKeep = flag.Bool("random.keep", false, "keep the random packages, in testdata/random-…")
)

var (
	plainStruct = regexp.MustCompile(`(?m)^type \w+ struct \{$`)
	newerField  = regexp.MustCompile(`(?m)^\t\d+ Newer string\n`)
)

// Random interfaces are all generated, twice alike; the numbers in the lock file last; and what is
// generated carries random values as the documentation says.
func TestRandomInterfaces(t *testing.T) {
	if testing.Short() {
		t.Skip("generating for random interfaces, and compiling that, takes a while: run without -short")
	}

	t.Parallel()

	seed := *randomSeed
	if seed == 0 {
		seed = rand.Uint64()
	}

	dir, path := scratch(t)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("to repeat this: go test ./codegen/grainc -run TestRandomInterfaces -random.seed %d -random.long=%t", seed, *randomLong)
		}
		if *randomKeep {
			require.NoError(t, os.CopyFS(filepath.Join("testdata", "random-"+filepath.Base(dir)), os.DirFS(dir)))
		}
	})

	counts := []int{8, 8, 8}
	if *randomLong {
		counts = []int{16, 17, 17, 17, 17, 16}
	}

	w := newWorld(seed, path, counts...)
	for _, p := range w.pkgs {
		p.write(t, dir, p.inOrder())
	}

	generate := func(flags ...string) {
		t.Helper()
		code, _, errs := command(t, dir, append(flags, "./...")...)
		require.Empty(t, errs)
		require.Zero(t, code)
	}

	generate("-ts", "api.ts", "-openapi", "api.json")
	code := w.generated(t, dir, "grain_gen.go")
	lock := w.generated(t, dir, "grain_gen.lock")
	write(t, w.driver(seed, 40, detour(t, dir)), dir, "random_test.go")
	test := exec.CommandContext(t.Context(), "go", "test", "-vet=off", "-count=1", "-v", ".")
	test.Dir = dir
	out, err := test.CombinedOutput()
	require.NoError(t, err, string(out))

	t.Log(string(out))

	status, _, errs := command(t, dir, "-check", "-ts", "api.ts", "-openapi", "api.json", "./...")
	require.Empty(t, errs)
	require.Zero(t, status)

	for _, p := range w.pkgs {
		require.NoError(t, os.Remove(filepath.Join(dir, p.name, "grain_gen.go")))
		w.described(t, dir, p)
	}

	require.Equal(t, code, w.generated(t, dir, "grain_gen.go"))
	require.Equal(t, lock, w.generated(t, dir, "grain_gen.lock"))

	// Neither the order of declarations nor new fields change a number.
	for _, p := range w.pkgs {
		p.write(t, dir, w.r.Perm(len(p.decls)))
	}

	generate()
	require.Equal(t, lock, w.generated(t, dir, "grain_gen.lock"))

	for _, p := range w.pkgs {
		for n, d := range p.decls {
			p.decls[n] = plainStruct.ReplaceAllString(d, "$0\n\tNewer string")
		}
		p.write(t, dir, p.inOrder())
	}

	generate()
	grown := w.generated(t, dir, "grain_gen.lock")
	for _, p := range w.pkgs {
		require.NotEqual(t, lock[p.name], grown[p.name])
		require.Equal(t, lock[p.name], newerField.ReplaceAllString(grown[p.name], ""))
	}
}

// detour checks the generated TypeScript by tsc, and returns a script that passes values through it. It returns "" if the
// tools of cluster/web are not installed.
func detour(t *testing.T, dir string) string {
	web, err := filepath.Abs("../../cluster/web")
	require.NoError(t, err)
	tools := filepath.Join(web, "node_modules", ".bin")
	if _, err := os.Stat(tools); err != nil && !*randomTS {
		t.Log("The values do not pass through TypeScript: make test-web installs what that needs.")
		return ""
	}

	const config = `{"extends": %q, "include": ["api.ts"], "compilerOptions": {"types": [], "noUnusedLocals": true, "declaration": true}}`
	write(t, fmt.Sprintf(config, filepath.Join(web, "tsconfig.json")), dir, "tsconfig.json")
	const main = `import * as api from "./api"; import { detour } from %q; void detour(api, "api.json");`
	write(t, fmt.Sprintf(main, filepath.Join(web, "test", "detour.ts")), dir, "main.ts")

	for _, args := range [][]string{{"tsc"}, {"esbuild", "--bundle", "--platform=node", "--outfile=detour.cjs", "main.ts"}} {
		tool := exec.CommandContext(t.Context(), filepath.Join(tools, args[0]), args[1:]...)
		tool.Dir = dir
		out, err := tool.CombinedOutput()
		require.NoError(t, err, string(out))
	}

	return "detour.cjs"
}

// described writes the description of a package for other languages, which has to be one.
func (w *world) described(t *testing.T, dir string, p *randomPackage) {
	file := p.name + ".proto"
	code, _, errs := command(t, filepath.Join(dir, p.name), "-proto", file)
	require.Empty(t, errs)
	require.Zero(t, code)

	c := protocompile.Compiler{Resolver: protocompile.WithStandardImports(&protocompile.SourceResolver{ImportPaths: []string{filepath.Join(dir, p.name)}})}
	_, err := c.Compile(t.Context(), file)
	require.NoError(t, err)
}

func (p *randomPackage) inOrder() []int {
	order := make([]int, len(p.decls))
	for n := range order {
		order[n] = n
	}
	return order
}

func (p *randomPackage) write(t *testing.T, dir string, order []int) {
	write(t, p.source(order), dir, p.name, "source.go")
}

// generated is what was generated of all packages.
func (w *world) generated(t *testing.T, dir, name string) map[string]string {
	all := map[string]string{}
	for _, p := range w.pkgs {
		all[p.name] = read(t, dir, p.name, name)
	}
	return all
}
