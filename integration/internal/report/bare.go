package report

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"time"
)

// Bare is an operation without any code of this module. A time is held against one, so that its bar does not depend on the
// speed of the machine.
type Bare struct {
	name    string
	measure func() (nanos float64, err error)
}

// Beside measures a bare operation now, and adds a bar that is met if nanos is at most so many times as long. The table
// shows both times beside the bar's name.
func (r *Report) Beside(bare Bare, name string, nanos, most float64) {
	unit, err := bare.measure()
	if err != nil {
		r.Failures = append(r.Failures, fmt.Errorf("%s: not measured: %s: %w", name, bare.name, err))
		return
	}

	r.AtMost(name+" ÷ "+bare.name, nanos/unit, most)
	r.Bars[len(r.Bars)-1].Times = Nanos(nanos) + " ÷ " + Nanos(unit)
}

// typical calls do for a tenth of a second, and returns its median time.
func typical(do func() error) (nanos float64, err error) {
	var took []float64
	for start := time.Now(); err == nil && (len(took) < 9 || time.Since(start) < time.Second/10); {
		began := time.Now()
		err = do()
		took = append(took, float64(time.Since(began)))
	}

	return max(Median(took), 1), err // some clocks are coarse
}

// Inserts is 10 to the power of exponent inserts into a map that has room for them. It stands for work of the processor.
func Inserts(exponent int) Bare {
	const batch = 10_000
	return Bare{fmt.Sprintf("10^%d map inserts", exponent), func() (float64, error) {
		m := make(map[int]int, batch)
		nanos, err := typical(func() error {
			clear(m)
			for i := range batch {
				m[i] = i
			}
			return nil
		})

		return nanos / batch * math.Pow10(exponent), err
	}}
}

// Fsync appends 150 bytes to a file in dir, and syncs it.
func Fsync(dir string) Bare {
	return Bare{"a bare fsync", func() (float64, error) {
		file, err := os.CreateTemp(dir, "bare")
		if err != nil {
			return 0, err
		}

		record := make([]byte, 150)
		nanos, err := typical(func() error {
			_, err := file.Write(record)
			return errors.Join(err, file.Sync())
		})

		return nanos, errors.Join(err, file.Close(), os.Remove(file.Name()))
	}}
}

// RoundTrip sends so many bytes over TCP on loopback, and waits for one in return.
func RoundTrip(size int) Bare {
	return Bare{"a bare TCP round trip", func() (float64, error) {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return 0, err
		}
		defer listener.Close()

		near, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			return 0, err
		}
		defer near.Close()

		far, err := listener.Accept()
		if err != nil {
			return 0, err
		}

		go answer(far, size)
		b := make([]byte, size)
		return typical(func() error {
			if _, err := near.Write(b); err != nil {
				return err
			}
			_, err := near.Read(b[:1])
			return err
		})
	}}
}

// answer is the far end of RoundTrip, until the near one closes.
func answer(c net.Conn, size int) {
	defer c.Close()

	b := make([]byte, size)
	for err := error(nil); err == nil; {
		_, err = io.ReadFull(c, b)
		if err == nil {
			_, err = c.Write(b[:1])
		}
	}
}
