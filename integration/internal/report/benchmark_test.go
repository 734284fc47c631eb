package report

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWhichPartsAreMeasured(t *testing.T) {
	inModule(t)
	for _, c := range []struct {
		args, fails, ran string
		code             int
	}{
		{"", "", "usual", ExitMeasured},
		{"other", "", "prepare a b cleanup", ExitMeasured},
		{"other --only b,a", "", "prepare a b cleanup", ExitMeasured},
		{"other --only b,choice", "", "prepare b cleanup", ExitMeasured},
		{"other", "a", "prepare a b cleanup", ExitFailed},
		{"other", "prepare", "prepare cleanup", ExitFailed},
		{"other --only c", "", "", ExitUsage},
		{"another", "", "", ExitUsage},
	} {
		var ran []string
		step := func(r *Run, name string) func(context.Context) error {
			return func(context.Context) error {
				require.DirExists(t, r.Dir)
				ran = append(ran, name)
				if name == c.fails {
					return errors.New("no disk")
				}

				return nil
			}
		}

		program := Program{
			{Name: "some", Results: "some.json", Parts: func(r *Run) []Part { return []Part{{Measure: step(r, "usual")}} }},
			{Name: "some other", Results: "some.json", Parts: func(r *Run) []Part {
				r.Cleanup(func() { ran = append(ran, "cleanup") })
				return []Part{{Measure: step(r, "prepare")}, {"a", step(r, "a")}, {"b", step(r, "b")}, {Name: "choice"}}
			}},
		}

		var stderr bytes.Buffer
		require.Equal(t, c.code, program.Run(t.Context(), strings.Fields(c.args), nil, io.Discard, &stderr), "%+v", c)
		require.Equal(t, c.ran, strings.Join(ran, " "), "%+v", c)
		require.Equal(t, c.fails != "", strings.Contains(stderr.String(), "is not measured: no disk"), "%+v", c)
	}
}
