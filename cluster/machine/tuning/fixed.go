//go:build !faults

package tuning

import "errors"

// Get returns the values of this process. The caller must not change them.
func Get() *Values { return &defaults }

// Set accepts only "" in this build.
func Set(settings string) error {
	if settings != "" {
		return errors.New("this build cannot change tunings: build it with -tags faults")
	}
	return nil
}
