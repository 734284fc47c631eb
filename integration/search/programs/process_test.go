package programs

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/metrics"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/interpreter"
	"github.com/martinelli-go/martinelli/integration/search/programs/internal/program"
)

// Each batch runs in a child process, so that the search survives a silo that crashes, or that blocks forever on a mutex.

// tracesVariable names the file to which a child writes its traces.
const tracesVariable = "PROGRAMS_TRACES"

// job is what a child reads from its standard input.
type job struct {
	Programs []*program.Program
	Setup    interpreter.Setup
	Without  faults.Fault
}

type batchResult struct {
	// traces is empty if the child has ended before its programs.
	traces [][]*program.Trace
	// crash has the output of a child that has failed.
	crash string
}

func (s *search) execute(t *testing.T, batch []*program.Program) batchResult {
	var input bytes.Buffer
	require.NoError(t, gob.NewEncoder(&input).Encode(job{Programs: batch, Setup: setupOf(batch[0].Seed), Without: s.without}))

	binary, err := os.Executable()
	require.NoError(t, err)

	path := filepath.Join(t.TempDir(), "traces")
	defer os.Remove(path)

	child := exec.CommandContext(t.Context(), binary, "-test.run=^TestChildProcess$")
	child.Env = append(os.Environ(), tracesVariable+"="+path, faults.Variable+"="+faults.Consent)
	child.Stdin = &input

	output, failure := child.CombinedOutput()
	require.NotNil(t, child.ProcessState, "cannot start a child process: %v", failure)
	s.cpuTime += child.ProcessState.UserTime() + child.ProcessState.SystemTime()

	var result batchResult
	if failure != nil {
		result.crash = fmt.Sprintf("%v\n%s", failure, excerpt(string(output)))
	}

	encoded, err := os.ReadFile(path)
	if err == nil {
		require.NoError(t, gob.NewDecoder(bytes.NewReader(encoded)).Decode(&result.traces))
	}

	return result
}

// excerpt returns the part of a child's output that says why it has failed.
func excerpt(output string) string {
	for _, marker := range []string{"\nfatal error: ", "\npanic: ", "\n" + stalled} {
		if start := strings.Index(output, marker); start >= 0 {
			output = output[start:]
			break
		}
	}

	return output[:min(len(output), 5<<10)]
}

func TestChildProcess(t *testing.T) {
	path := os.Getenv(tracesVariable)
	if path == "" {
		t.Skip("the search runs this test in its child processes")
	}

	var work job
	require.NoError(t, gob.NewDecoder(os.Stdin).Decode(&work))
	require.NoError(t, faults.Set(work.Without))

	var heartbeats atomic.Int64
	go watch(&heartbeats)

	synctest.Test(t, func(t *testing.T) {
		beatUntilCleanup(t, &heartbeats)

		var encoded bytes.Buffer
		require.NoError(t, gob.NewEncoder(&encoded).Encode(interpreter.Run(t, work.Setup, work.Programs)))
		require.NoError(t, os.WriteFile(path, encoded.Bytes(), 0o600))
	})
}

// maxSimulatedTime ends a child whose cluster does not stop.
const maxSimulatedTime = 10 * time.Minute

const stalled = "the cluster hangs"

// beatUntilCleanup counts the seconds of simulated time, until the cluster has stopped.
func beatUntilCleanup(t *testing.T, heartbeats *atomic.Int64) {
	stopped := make(chan struct{})
	t.Cleanup(func() { close(stopped) })

	go func() {
		for range maxSimulatedTime / time.Second {
			select {
			case <-stopped:
				return
			case <-time.After(time.Second):
				heartbeats.Add(1)
			}
		}

		exitWithStacks("it has not stopped after "+maxSimulatedTime.String(), "interpreter.", "graintest.")
	}()
}

// watch ends the process if simulated time stands still. That happens while a goroutine waits for a mutex, or never waits. It
// counts its own samples rather than real time, so a busy machine causes no false alarm.
func watch(heartbeats *atomic.Int64) {
	const interval, maxIdleSamples, maxBusySamples = 100 * time.Millisecond, 20, 3000

	samples := []metrics.Sample{
		{Name: "/sched/goroutines/running:goroutines"},
		{Name: "/sched/goroutines/runnable:goroutines"},
		{Name: "/sched/goroutines/not-in-go:goroutines"},
	}

	var idle, busy int
	for idle < maxIdleSamples && busy < maxBusySamples {
		before := heartbeats.Load()
		time.Sleep(interval)
		metrics.Read(samples)

		switch {
		case heartbeats.Load() != before:
			idle = 0
			busy = 0
		case samples[0].Value.Uint64()+samples[1].Value.Uint64()+samples[2].Value.Uint64() > 1:
			idle = 0
			busy++
		default:
			idle++
		}
	}

	exitWithStacks("simulated time stands still", "Mutex.", "[running", "[runnable")
}

// exitWithStacks prints the goroutines whose stacks contain one of the texts.
func exitWithStacks(why string, texts ...string) {
	fmt.Printf("\n%s: %s\n\n", stalled, why)

	buffer := make([]byte, 64<<20)
	for stack := range strings.SplitSeq(string(buffer[:runtime.Stack(buffer, true)]), "\n\n") {
		for _, text := range texts {
			if strings.Contains(stack, text) && !strings.Contains(stack, "exitWithStacks") {
				fmt.Printf("%s\n\n", stack)
				break
			}
		}
	}

	os.Exit(1)
}
