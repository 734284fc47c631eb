package main

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"

	"github.com/martinelli-go/martinelli/integration/bench/internal/trial"
)

// write writes the results in all their forms.
func (p *plan) write(results []trial.Result) error {
	runs, samples := resultsCSV(results)
	err := errors.Join(
		replaceFile(filepath.Join(p.out, "results.json"), resultsJSON(results)),
		replaceFile(filepath.Join(p.out, "results.csv"), runs),
		replaceFile(filepath.Join(p.out, "samples.csv"), samples))
	if err != nil {
		return err
	}

	chapters, err := drawAll(filepath.Join(p.out, "plots"), results, p.against)
	if err != nil {
		return err
	}

	page, err := reportHTML(chapters, len(p.against) > 0)
	if err != nil {
		return err
	}

	return replaceFile(filepath.Join(p.out, "report.html"), page)
}

func encode[T saved | trial.Result](v T) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // strings and finite numbers are encodable
	}
	return b
}

// resultsJSON returns an array with one run in each line.
func resultsJSON(results []trial.Result) []byte {
	var lines [][]byte
	for _, r := range results {
		lines = append(lines, encode(r))
	}
	return fmt.Appendf(nil, "[\n%s\n]\n", bytes.Join(lines, []byte(",\n")))
}

func readResults(file string) (results []trial.Result, err error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}

	err = json.Unmarshal(b, &results)
	if err == nil && len(results) == 0 {
		err = errors.New("it has no runs")
	}

	for i := 0; err == nil && i < len(results); i++ {
		err = results[i].Validate()
	}

	if err != nil {
		return nil, fmt.Errorf("%s is not a results.json of this command: %w", file, err)
	}

	return results, nil
}

// resultsCSV returns a table with a row for each run, and one with a row for each sample. The column run joins them.
func resultsCSV(results []trial.Result) (runs, samples []byte) {
	runRows := [][]string{{"run", "scenario", "membership", "sync", "nodes", "period_s", "interval_s", "duration_s", "loss_percent",
		"seed", "processes", "messages", "bytes", "sync_bytes", "changes", "entries", "least", "overhead", "formed_s", "converged_s",
		"rounds", "detected_s", "memory_bytes", "outcome_percent", "took_s", "failure"}}
	sampleRows := [][]string{{"run", "at_s", "divergence", "bytes"}}
	whole := strconv.Itoa
	for _, r := range results {
		runRows = append(runRows, []string{r.Name(), r.Scenario, r.Membership, r.Sync, whole(r.Nodes), decimal(r.Period),
			decimal(r.Interval), decimal(r.Duration), decimal(r.Loss), strconv.FormatUint(r.Seed, 10), strconv.FormatBool(r.Processes),
			whole(r.Messages), whole(r.Bytes), whole(r.SyncBytes), whole(r.Changes), whole(r.Entries), whole(r.Least()),
			fmt.Sprintf("%.4f", r.Overhead()), decimal(r.Formed), decimal(r.Converged), whole(r.Rounds), decimal(r.Detected),
			whole(r.Memory), decimal(r.Outcome), decimal(r.Took), r.Failure})

		for _, s := range r.Samples {
			sampleRows = append(sampleRows, []string{r.Name(), decimal(s.At), decimal(s.Divergence), whole(s.Bytes)})
		}
	}

	return csvOf(runRows), csvOf(sampleRows)
}

func decimal[F ~float64](v F) string { return strconv.FormatFloat(float64(v), 'f', -1, 64) }

func csvOf(rows [][]string) []byte {
	var b bytes.Buffer
	_ = csv.NewWriter(&b).WriteAll(rows) // a buffer takes everything
	return b.Bytes()
}
