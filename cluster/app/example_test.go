package app_test

import (
	"os"

	"github.com/martinelli-go/martinelli/cluster/app"
	"github.com/martinelli-go/martinelli/cluster/silo"
	"github.com/martinelli-go/martinelli/grains/rules"
	"github.com/martinelli-go/martinelli/integration/bank"
)

// This is all of a main function. The server shows a page, whose users may read their own balances.
func Example() {
	app.Main(app.Config{
		Silo: silo.Config{
			Grains: bank.Grains(),
			Rules:  []rules.Rule{rules.Call(bank.GetAccount, bank.Account.Balance, rules.Owner)},
		},
		Serve: []string{"bank.Account"},
		Page:  os.DirFS("web/dist"),
	})
}
