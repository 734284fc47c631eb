package location_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/graintest"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/integration/suites/location"
	"github.com/martinelli-go/martinelli/integration/suites/location/regenerated"
	"github.com/martinelli-go/martinelli/txn"
)

func firstError[T any](elements iter.Seq2[T, error]) error {
	for _, err := range elements {
		return err
	}
	return nil
}

func find[E error](t *testing.T, err error) E {
	t.Helper()
	found, ok := errors.AsType[E](err)
	require.True(t, ok, "%v has no %T", err, found)
	return found
}

// hiding has the text and the parts of an error, except for one sentinel.
type hiding struct{ inner, hidden error }

func (h *hiding) Error() string        { return h.inner.Error() }
func (h *hiding) Is(target error) bool { return target != h.hidden && errors.Is(h.inner, target) }
func (h *hiding) As(target any) bool   { return errors.As(h.inner, target) }

// circular wraps itself.
type circular struct{}

func (c *circular) Error() string   { return "circular" }
func (c *circular) Unwrap() []error { return []error{io.EOF, c} }

var errorCases = map[string]struct {
	returned      error
	is, isNot     []error
	checkReceived func(t *testing.T, err error)
}{
	"a wrapped sentinel": {
		returned: fmt.Errorf("user 7: %w", sql.ErrNoRows), is: []error{sql.ErrNoRows}, isNot: []error{io.EOF, sql.ErrTxDone},
		checkReceived: func(t *testing.T, err error) { require.Equal(t, err.Error(), find[*grains.RemoteError](t, err).Text) },
	},
	"a bare sentinel": {
		returned: io.EOF, is: []error{io.EOF}, isNot: []error{io.ErrUnexpectedEOF, &grains.RemoteError{Text: "EOF"}},
		checkReceived: func(t *testing.T, err error) { require.False(t, err == io.EOF) },
	},
	"joined sentinels": {
		returned: errors.Join(txn.ErrNoRun, location.ErrClosed, io.EOF, context.Canceled),
		is:       []error{txn.ErrNoRun, location.ErrClosed, io.EOF, context.Canceled}, isNot: []error{txn.ErrTooLate},
	},
	"a sentinel of the package": {
		returned: location.ErrClosed, isNot: []error{errors.New("closed")},
		checkReceived: func(t *testing.T, err error) { require.True(t, err == location.ErrClosed) },
	},
	"the error of a system call": {
		returned: &fs.PathError{Op: "open", Path: "till", Err: syscall.ENOENT}, is: []error{fs.ErrNotExist, syscall.ENOENT}, isNot: []error{fs.ErrExist},
		checkReceived: func(t *testing.T, err error) { require.NotErrorAs(t, err, new(*fs.PathError)) },
	},
	"a further call that was not executed": {
		returned: fmt.Errorf("%w: %w", sql.ErrConnDone, grains.ErrOverloaded),
		is:       []error{sql.ErrConnDone}, isNot: []error{grains.ErrNotExecuted, grains.ErrOverloaded},
	},
	"the texts of the framework's errors": {
		returned: errors.Join(errors.New(grains.ErrNotExecuted.Error()), errors.New(txn.ErrAborted.Error())),
		isNot:    []error{grains.ErrNotExecuted, txn.ErrAborted},
	},
	"a wrapper that hides a sentinel": {
		returned: &hiding{errors.Join(io.EOF, sql.ErrNoRows, regenerated.Busy{Seconds: 2}), sql.ErrNoRows}, is: []error{io.EOF}, isNot: []error{sql.ErrNoRows},
		checkReceived: func(t *testing.T, err error) { require.Equal(t, 2, find[regenerated.Busy](t, err).Seconds) },
	},
	"an error struct of the package": {
		returned: &location.Rejected{Fields: []string{"date"}},
		checkReceived: func(t *testing.T, err error) {
			require.Equal(t, &location.Rejected{Fields: []string{"date"}}, err)
			find[*location.Rejected](t, err).Fields[0] = "changed by the caller" // the next call would show it
		},
	},
	"a sentinel inside an error struct": {
		returned: &location.Rejected{Cause: io.EOF}, is: []error{io.EOF},
		checkReceived: func(t *testing.T, err error) { require.EqualError(t, find[*location.Rejected](t, err).Cause, "EOF") },
	},
	"error structs of other packages": {
		returned: errors.Join(&regenerated.Overdrawn{Accounts: []string{"ada"}}, &regenerated.Busy{Seconds: 3}),
		checkReceived: func(t *testing.T, err error) {
			overdrawn := find[*regenerated.Overdrawn](t, err)
			require.Equal(t, []string{"ada"}, overdrawn.Accounts)
			overdrawn.Accounts[0] = "changed by the caller"

			require.Equal(t, 3, find[*regenerated.Busy](t, err).Seconds)
			require.NotErrorAs(t, err, new(regenerated.Busy))
			require.NotErrorAs(t, err, new(*location.Rejected))
		},
	},
	"error structs of the framework": {
		returned: errors.Join(&crdt.NoRights{Actor: 7, Have: 1, Want: 2}, &grains.Invalid{What: "the period"}),
		checkReceived: func(t *testing.T, err error) {
			require.Equal(t, &crdt.NoRights{Actor: 7, Have: 1, Want: 2}, find[*crdt.NoRights](t, err))
			require.Equal(t, "the period", find[*grains.Invalid](t, err).What)
		},
	},
}

func TestErrorsAreTheSameEverywhere(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		hops := grains.NewValue[string]("hops")

		for name, c := range errorCases {
			// Each letter of hops makes one more grain pass the error on.
			f.Run = func(ctx context.Context, self grains.Caller) error {
				left := hops.Of(ctx)
				if left == "" {
					return c.returned
				}
				return location.GetProbe(self, int64(len(left))).Run(hops.With(ctx, left[1:]))
			}

			t.Log(name)
			f.everywhere(t, func(caller grains.Caller) {
				probe := location.GetProbe(caller, 0)
				for _, err := range []error{probe.Run(t.Context()), firstError(probe.Yield(t.Context())), probe.Run(hops.With(t.Context(), "xxxx"))} {
					require.EqualError(t, err, c.returned.Error())
					for _, sentinel := range c.is {
						require.ErrorIs(t, err, sentinel)
					}
					for _, sentinel := range c.isNot {
						require.NotErrorIs(t, err, sentinel)
					}
					if c.checkReceived != nil {
						c.checkReceived(t, err)
					}
				}
			})
		}
	})
}

func TestSentinelsSurviveHugeErrors(t *testing.T) {
	t.Parallel()
	deep := io.EOF
	for n := range 500 {
		deep = fmt.Errorf("layer %d: %w", n, deep)
	}

	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		for _, returned := range []error{deep, new(circular), fmt.Errorf("%s: %w", strings.Repeat("x", 2<<20), io.EOF)} {
			f.Run = func(context.Context, grains.Caller) error { return returned }
			f.everywhere(t, func(caller grains.Caller) {
				require.ErrorIs(t, location.GetProbe(caller, 1).Run(t.Context()), io.EOF)
			})
		}
	})
}

func TestTheErrorOfAnActivationIsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		f.OnActivate = func(context.Context) error { return &fs.PathError{Op: "load", Path: "user", Err: sql.ErrNoRows} }

		f.everywhere(t, func(caller grains.Caller) {
			_, err := location.GetProbe(caller, 1).Add(t.Context(), 1)
			require.ErrorIs(t, err, grains.ErrNotExecuted)
			require.ErrorIs(t, err, sql.ErrNoRows)
			require.NotErrorAs(t, err, new(*fs.PathError))
		})

		_, err := location.GetProbe(f.session(t), 1).Add(t.Context(), 1)
		require.ErrorIs(t, err, grains.ErrNotExecuted)
		require.NotErrorIs(t, err, sql.ErrNoRows)
	})
}

func TestAnIncomingInterceptorGetsTheOriginalError(t *testing.T) {
	t.Parallel()
	translate := func(ctx context.Context, _ grains.CallInfo, next func(context.Context) error) error {
		err := next(ctx)
		if failure, ok := errors.AsType[*fs.PathError](err); ok {
			return fmt.Errorf("%w: %w", location.ErrClosed, failure)
		}
		return err
	}

	withCluster(t, graintest.Config{Incoming: []grains.Interceptor{translate}}, func(t *testing.T, f fixture) {
		f.Run = func(context.Context, grains.Caller) error {
			return &fs.PathError{Op: "read", Path: "till", Err: io.EOF}
		}

		f.everywhere(t, func(caller grains.Caller) {
			err := location.GetProbe(caller, 1).Run(t.Context())
			require.ErrorIs(t, err, location.ErrClosed)
			require.ErrorIs(t, err, io.EOF)
			require.NotErrorAs(t, err, new(*fs.PathError))
		})
	})
}

// masked shows nothing of the errors that it wraps.
type masked struct{ causes []error }

func (*masked) Error() string     { return "try later" }
func (m *masked) Unwrap() []error { return m.causes }

func TestSessionsLearnOnlyTheText(t *testing.T) {
	t.Parallel()
	withCluster(t, graintest.Config{}, func(t *testing.T, f fixture) {
		f.Run = func(context.Context, grains.Caller) error {
			return &masked{[]error{sql.ErrNoRows, txn.ErrNoRun, &crdt.NoRights{Have: 1, Want: 2}, regenerated.Busy{Seconds: 3}}}
		}

		for i := range 3 {
			probe := location.GetProbe(f.session(t), 1)
			require.Equal(t, &grains.RemoteError{Text: "try later"}, probe.Run(t.Context()))
			require.Equal(t, &grains.RemoteError{Text: "try later"}, firstError(probe.Yield(t.Context())))

			api := f.Silo(i).API(func(*http.Request) (string, error) { return "ada", nil }, silo.APIConfig{Serve: []string{"*"}})
			for _, method := range []string{"Run", "Yield"} {
				request := httptest.NewRequest(http.MethodPost, "/grains/location.Probe/1/"+method, strings.NewReader("{}"))
				request.Header.Set("Content-Type", "application/json")
				response := httptest.NewRecorder()
				api.ServeHTTP(response, request)

				require.Contains(t, response.Body.String(), "try later")
				require.NotRegexp(t, "NoRights|NoRun|Busy|rows", response.Body.String())
			}
		}
	})
}

// A build without the setting skips the new fields, as release 0.5 does, and sends none.
func TestBuildsWithAndWithoutTheSettingReadEachOthersErrors(t *testing.T) {
	t.Parallel()
	with := location.ProbeMethods()[0].ErrorTable()
	without := &wire.ErrorTable{Package: with.Package, Errors: with.Errors}

	for _, tables := range [][2]*wire.ErrorTable{{with, without}, {without, with}} {
		send := func(err error) error { return wire.DecodeError(wire.AppendMethodError(nil, err, tables[0]), tables[1]) }

		require.True(t, send(location.ErrClosed) == location.ErrClosed)
		require.Equal(t, &grains.RemoteError{Text: "EOF\nbusy"}, send(errors.Join(io.EOF, regenerated.Busy{})))
	}
}
