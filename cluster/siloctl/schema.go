package main

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/martinelli-go/martinelli/cluster"
)

// This file prints the report of the command schema: for each kind, which silos declare it and whether their builds agree on
// its schema. Undeclared data is stored under a kind that no running build declares.

func printSchema(w io.Writer, r *cluster.Report) {
	if len(r.Kinds) == 0 {
		fmt.Fprintln(w, "The silos name no kinds. Silos of earlier releases do not know any.")
	} else {
		t := newTable("kind", "is", "schemas", "declared by", "builds")
		for _, k := range r.Kinds {
			t.AppendRow(table.Row{printable(k.Name), printable(cmp.Or(k.Is, noValue)), k.Schemas, declaredBy(k), schemaAgreement(k)})
		}
		render(w, t)
	}

	if len(r.Undeclared) == 0 {
		return
	}

	t := newTable("undeclared", "variables", "states", "reminders")
	for _, u := range r.Undeclared {
		t.AppendRow(table.Row{printable(u.Kind), u.Variables, u.States, u.Reminders})
	}

	render(w, t)
	fmt.Fprintln(w, "Undeclared data is kept and backed up. A build that declares its kind finds it again.")
}

func declaredBy(k cluster.KindReport) string {
	switch {
	case len(k.Running) == 0:
		return "no silo"
	case len(k.Lacking) == 0:
		return "all silos"
	}

	return "all but " + printable(strings.Join(k.Lacking, ", "))
}

// schemaAgreement returns a table cell that shows whether the silos that declare a kind have the same schema and, if not, which
// silos have which schema.
func schemaAgreement(k cluster.KindReport) string {
	switch {
	case len(k.Running) == 0:
		return noValue
	case len(k.Running) == 1 && k.Running[0].ID == "":
		return "no schema"
	case len(k.Running) == 1:
		return "agree"
	}

	lines := []string{"differ"}
	for _, s := range k.Running {
		lines = append(lines, printable(fmt.Sprintf("%.9s: %s", cmp.Or(s.ID, "no schema"), strings.Join(s.Silos, ", "))))
	}

	return strings.Join(lines, "\n")
}

// undeclaredLine returns the line that status prints about undeclared data, or "" if there is none.
func undeclaredLine(r *cluster.Report) string {
	var kinds []string
	for _, u := range r.Undeclared {
		kinds = append(kinds, printable(u.Kind))
	}

	if len(kinds) == 0 {
		return ""
	}

	return fmt.Sprintf("undeclared  data of %s is kept; see siloctl schema\n", strings.Join(kinds, ", "))
}
