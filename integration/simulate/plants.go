package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// plantsDir holds one patch for each plant, relative to the module's root.
const plantsDir = "integration/simulate/plants"

// wholeClusters is the name that a plant's header gives to the search over whole clusters.
const wholeClusters = "cluster"

// plant is a bug that is added to the product on purpose, in order to test the searches. This is also known as mutation testing.
type plant struct {
	name     string
	patch    string   // the path of its file
	searches []string // names of plan.Engines, or wholeClusters
	files    []string // those that it changes, relative to the module's root
}

// revertsFix reports whether the plant brings back a bug that the product once had.
func (p plant) revertsFix() bool { return strings.HasPrefix(p.name, "fix-") }

var (
	searchesLine = regexp.MustCompile(`(?m)^Searches: (.*)$`)
	changedFile  = regexp.MustCompile(`(?m)^\+\+\+ b/(\S+)`)
	packageLine  = regexp.MustCompile(`(?m)^package \w+`)
)

// readPlants returns all plants of the module at root, sorted by name.
func readPlants(root string) ([]plant, error) {
	patches, err := filepath.Glob(filepath.Join(root, plantsDir, "*.patch"))
	if err != nil {
		return nil, err
	}

	var plants []plant
	for _, patch := range patches {
		p, err := readPlant(patch)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", patch, err)
		}

		plants = append(plants, p)
	}

	return plants, nil
}

func readPlant(patch string) (plant, error) {
	content, err := os.ReadFile(patch)
	if err != nil {
		return plant{}, err
	}

	text := string(content)
	p := plant{name: strings.TrimSuffix(filepath.Base(patch), ".patch"), patch: patch}

	guard := fmt.Sprintf("planted(%q)", p.name)
	searches := searchesLine.FindStringSubmatch(text)
	if searches == nil || !strings.Contains(text, guard) {
		return plant{}, fmt.Errorf(`a plant needs a line that begins with "Searches: ", and a call of %s`, guard)
	}

	p.searches = strings.Fields(strings.ReplaceAll(searches[1], ",", " "))
	for _, file := range changedFile.FindAllStringSubmatch(text, -1) {
		p.files = append(p.files, file[1])
	}

	return p, nil
}

// plantsNamed returns the plants with the given names.
func plantsNamed(plants []plant, names []string) ([]plant, error) {
	var chosen []plant
	for _, name := range names {
		i := slices.IndexFunc(plants, func(p plant) bool { return p.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no plant %q; see the files in %s", name, plantsDir)
		}

		chosen = append(chosen, plants[i])
	}

	return chosen, nil
}

// plantVariable is the environment variable that names the one plant that is active in a process.
const plantVariable = "SIMULATE_PLANT"

// plantPointPrefix begins the name of the point that counts how often a run has reached a plant.
const plantPointPrefix = "plant/"

// guardSource defines the function planted. It follows the package clause of a new file in each patched package. The imports
// have names that no package declares.
const guardSource = `

import (
	plantos "os"
	plantstrings "strings"

	plantfaults "` + module + `cluster/machine/faults"
)

var activePlant = plantstrings.TrimSpace(plantos.Getenv("` + plantVariable + `"))

func planted(name string) bool {
	plantfaults.Probe("` + plantPointPrefix + `" + name)
	return name == activePlant
}
`

// plantSetting returns the environment entry that activates a plant, or none if name is empty. Its length is fixed, because the
// size of a string shifts the addresses of later allocations. So two runs of a seed are equal until they reach the plant.
func plantSetting(name string) string { return fmt.Sprintf("%s=%-64s", plantVariable, name) }

// writeOverlay applies all plants to copies of their files in dir, and returns the path of a file for the go command's -overlay.
// One build then serves all plants.
func writeOverlay(ctx context.Context, root, dir string, plants []plant) (string, error) {
	replaced := map[string]string{}
	add := func(file string, content []byte) error {
		original := filepath.Join(root, file)
		if replaced[original] != "" {
			return nil
		}

		replaced[original] = filepath.Join(dir, file)
		err := os.MkdirAll(filepath.Dir(replaced[original]), 0o755)
		if err != nil {
			return err
		}

		return os.WriteFile(replaced[original], content, 0o644)
	}

	for _, p := range plants {
		err := p.addFiles(root, add)
		if err != nil {
			return "", fmt.Errorf("the plant %s: %w", p.name, err)
		}

		err = p.apply(ctx, dir)
		if err != nil {
			return "", err
		}
	}

	text, err := json.Marshal(map[string]map[string]string{"Replace": replaced})
	if err != nil {
		return "", err
	}

	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, text, 0o644)
}

// addFiles calls add with each file that the plant changes, and with the file that defines its guard.
func (p plant) addFiles(root string, add func(file string, content []byte) error) error {
	for _, file := range p.files {
		source, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			return err
		}

		err = add(file, source)
		if err != nil {
			return err
		}

		guard := string(packageLine.Find(source)) + guardSource
		err = add(filepath.Join(filepath.Dir(file), "planted.go"), []byte(guard))
		if err != nil {
			return err
		}
	}

	return nil
}

// apply patches the copies in dir. Git finds a hunk by its context, so line numbers may be out of date.
func (p plant) apply(ctx context.Context, dir string) error {
	git := exec.CommandContext(ctx, "git", "apply", "--recount", "--unidiff-zero", p.patch)
	git.Dir = dir
	git.Env = append(os.Environ(), "GIT_CEILING_DIRECTORIES="+filepath.Dir(dir)) // Inside a repository, Git would skip these paths.

	output, err := git.CombinedOutput()
	if err != nil {
		return fmt.Errorf("the plant %s no longer applies; adapt its patch to the code: %w\n%s", p.name, err, output)
	}

	return nil
}

// overlayOfPlants is [writeOverlay] for all plants of this module. It returns them too.
func overlayOfPlants(ctx context.Context, scratch string) (overlay string, _ []plant, _ error) {
	root, err := moduleDir()
	if err != nil {
		return "", nil, err
	}

	plants, err := readPlants(root)
	if err != nil {
		return "", nil, err
	}

	overlay, err = writeOverlay(ctx, root, filepath.Join(scratch, "plants"), plants)
	return overlay, plants, err
}
