package logins

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/wire"
)

type keeping struct {
	Region
	has bool
}

func (k keeping) Has(string) bool { return k.has }

func TestDroppingTheFamilyErasesNobody(t *testing.T) {
	t.Parallel()
	for _, kept := range []bool{true, false} {
		d := &Directory{Region: keeping{has: kept}, IsDeleted: func(wire.ID) bool { return true }}
		require.Equal(t, kept, d.IsErased("user:ada"))
	}
}
