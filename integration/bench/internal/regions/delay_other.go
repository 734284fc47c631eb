//go:build !linux

package regions

import "errors"

func relay(int, int) (stop func(), _ error) {
	return func() {}, errors.New("delays are injected only on Linux")
}
