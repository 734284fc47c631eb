package check

import (
	"go/ast"
	"go/constant"
	"go/token"
	"go/types"
	"slices"
	"strings"

	"github.com/martinelli-go/martinelli/codegen/internal/load"
)

// This file reads the declarations of sagas and of their signals; checker.readVariables calls readSaga for each. Unfinished runs
// find their steps by name, so the steps of a version must not change. The checker reads their names from the source as far as it
// can, and lockFileUpdater.lockSagas (stored.go) records them in the lock file.

// Saga is a package-level txn.SagaOf.
type Saga struct {
	Name         string // the name of the Go variable
	DeclaredName string
	Pos          token.Pos
	Data         *Type
	History      History
	// Versions are the versions of the saga whose steps grainc can determine from the source.
	Versions []SagaVersion
}

// SagaVersion holds the steps of one version, as the lock file records them: "(step reserve, call pay, back to reserve)".
type SagaVersion struct {
	Number uint64
	Steps  string
	Pos    token.Pos
	// OnlyCompared is true if the version is compared with the lock file but not added to it. Earlier releases did not read a
	// step that adds options to a package-level variable, such as payStep.Pivot(), and the lock files that they wrote must stay
	// as they are.
	OnlyCompared bool
}

// Signal is a package-level txn.SignalOf: a value that is sent to a run, and that an Await step waits for.
type Signal struct {
	Name         string // the name of the Go variable
	DeclaredName string
	Pos          token.Pos
	Value        *Type
	History      History
}

// sagaReader is the part of a checker that reads sagas.
type sagaReader struct{ c *checker }

// callChain splits x().A().B() into its first call and the calls of methods that follow, in order.
func (sr sagaReader) callChain(call *ast.CallExpr) (first *ast.CallExpr, methods []*ast.CallExpr) {
	for {
		f := callee(sr.c.p.Info, call)
		sel, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
		if !ok || f == nil || f.Signature().Recv() == nil {
			break
		}

		inner, ok := ast.Unparen(sel.X).(*ast.CallExpr)
		if !ok {
			break
		}

		methods = append(methods, call)
		call = inner
	}

	slices.Reverse(methods)
	return call, methods
}

// txnCallee returns the name of the function or method of package txn that is called, "" for anything else.
func (sr sagaReader) txnCallee(call *ast.CallExpr) string {
	if f := callee(sr.c.p.Info, call); f != nil && f.Pkg() != nil && f.Pkg().Path() == txnPath {
		return f.Name()
	}
	return ""
}

// readSaga reads a txn.SagaOf or a txn.SignalOf, and returns a name that is unique in the cluster.
func (sr sagaReader) readSaga(v *types.Var, call *ast.CallExpr) string {
	first, methods := sr.callChain(call)
	funcName := sr.txnCallee(first)
	if funcName != "Saga" && funcName != "Signal" {
		sr.c.report(call.Pos(), "%s must be declared in one expression, txn.Saga(\"name\", …), so that its name can be read", v.Name())
		return ""
	}

	declaredName := sr.c.declaredName(v, first)
	if declaredName == "" {
		return ""
	}

	if !isValidName(declaredName) {
		sr.c.report(first.Args[0].Pos(), "the name of %s is %q: give it one of up to 64 letters, digits, hyphens and underscores", v.Name(), declaredName)
	}

	if args, ok := load.Is(v.Type(), txnPath, "SignalOf"); ok {
		if value := sr.c.storedType(v.Pos(), "the value of "+v.Name(), args[0]); value != nil {
			sr.c.m.Signals = append(sr.c.m.Signals, &Signal{Name: v.Name(), DeclaredName: declaredName, Pos: v.Pos(), Value: value})
		}
		return "signal:" + declaredName
	}

	args, _ := load.Is(v.Type(), txnPath, "SagaOf")
	s := &Saga{Name: v.Name(), DeclaredName: declaredName, Pos: v.Pos(), Data: sr.c.storedType(v.Pos(), "the data of "+v.Name(), args[0])}

	// .Version(n) numbers the steps of the declaration itself. .Finishes(n, steps…) gives those of an earlier version, for
	// its unfinished runs.
	currentVersion := uint64(1)
	for _, m := range methods {
		switch name := sr.txnCallee(m); {
		case len(m.Args) == 0:
		case name == "Version":
			currentVersion = sr.constantUint(m.Args[0])
		case name == "Finishes":
			sr.readVersion(s, sr.constantUint(m.Args[0]), m)
		}
	}

	sr.readVersion(s, currentVersion, first)
	if s.Data != nil {
		sr.c.m.Sagas = append(sr.c.m.Sagas, s)
	}

	return "saga:" + declaredName
}

// constantUint returns the value of an integer constant, 0 for anything else.
func (sr sagaReader) constantUint(e ast.Expr) uint64 {
	value := sr.c.p.Info.Types[e].Value
	if value == nil {
		return 0
	}

	n, _ := constant.Uint64Val(constant.ToInt(value))
	return n
}

// readVersion adds a version to s, whose steps are the arguments of call after the first. It adds nothing if the number or a
// step cannot be read from the source. Silos check that case: they compare the steps with those of each run.
func (sr sagaReader) readVersion(s *Saga, number uint64, call *ast.CallExpr) {
	var steps []sagaStep
	var labels []string
	extended, loopsOrChildren := false, false
	for _, arg := range call.Args[1:] {
		step := sr.readStep(arg)
		steps = append(steps, step)
		labels = append(labels, sr.stepLabel(step))
		loop := step.options["BackTo"]
		if loop != nil {
			labels = append(labels, sr.loopLabel(loop))
		}

		extended = extended || step.extendsVariable
		loopsOrChildren = loopsOrChildren || loop != nil || step.kind == "Children"
	}

	sr.warnOfIgnoredTimeouts(steps)
	sr.warnOfTimeoutsOfChildren(steps)
	sr.warnOfUnawaitedRounds(s, steps)

	if number > 0 && len(labels) > 0 && !slices.Contains(labels, "") {
		s.Versions = append(s.Versions, SagaVersion{number, "(" + strings.Join(labels, ", ") + ")", call.Pos(), extended && !loopsOrChildren})
	}
}

// sagaStep is the declaration of a step, as far as it can be read.
type sagaStep struct {
	kind            string                   // "Step", "Call", "Await" or "Children"; "" if the step is created in another way
	first           *ast.CallExpr            // the call of that function
	options         map[string]*ast.CallExpr // the last call of each method, by its name
	extendsVariable bool                     // it adds options to a step in a package-level variable
}

// readStep reads the declaration of a step, and follows the package-level variables that it begins with.
func (sr sagaReader) readStep(e ast.Expr) sagaStep {
	s := sagaStep{options: map[string]*ast.CallExpr{}}
	seen := map[*ast.CallExpr]bool{} // an initialization cycle is reported later
	for call := sr.callOf(e); call != nil && !seen[call]; call = sr.callOf(e) {
		seen[call] = true
		name := sr.txnCallee(call)
		if slices.Contains([]string{"Step", "Call", "Await", "Children"}, name) && len(call.Args) > 0 {
			s.kind = name
			s.first = call
			break
		}

		method, ok := ast.Unparen(call.Fun).(*ast.SelectorExpr)
		if !ok || name == "" {
			break
		}

		if s.options[name] == nil {
			s.options[name] = call
		}

		e = ast.Unparen(method.X)
		if _, isVariable := e.(*ast.Ident); isVariable {
			s.extendsVariable = true
		}
	}

	return s
}

// stepLabel returns the kind and the name of a step, such as "call pay"; "" if they cannot be read.
func (sr sagaReader) stepLabel(s sagaStep) string {
	if s.kind == "" {
		return ""
	}

	name := ""
	subject := s.first.Args[0]
	if named := s.options["Named"]; named != nil {
		name = sr.firstStringArg(named)
	} else if s.kind == "Children" {
		name = sr.sagaName(sr.c.p, subject, map[*types.Var]bool{})
	} else if f := resolveFunc(sr.c.p.Info, subject); f != nil {
		name = f.Name()
	} else if signal := sr.callOf(subject); signal != nil && sr.txnCallee(signal) == "Signal" {
		name = sr.firstStringArg(signal)
	} else if _, literal := ast.Unparen(subject).(*ast.FuncLit); literal {
		sr.c.report(subject.Pos(),
			"a function literal has no name by which runs could find their step: add .Named(\"name\") to the step, or declare the function")
	}

	if name == "" || !isValidName(name) {
		return ""
	}

	return strings.ToLower(s.kind) + " " + name
}

// loopLabel returns the label that follows a step's own label if the step calls BackTo, or "" if the target cannot be read.
func (sr sagaReader) loopLabel(backTo *ast.CallExpr) string {
	if target := sr.firstStringArg(backTo); target != "" && isValidName(target) {
		return "back to " + target
	}
	return ""
}

// callOf returns e if it is a call, or the call that initializes the package-level variable e. Otherwise it returns nil.
func (sr sagaReader) callOf(e ast.Expr) *ast.CallExpr {
	if id, ok := ast.Unparen(e).(*ast.Ident); ok {
		e = sr.c.inits[sr.c.p.Info.Uses[id]]
	}
	call, _ := ast.Unparen(e).(*ast.CallExpr)
	return call
}

// firstStringArg returns the first argument of a call if that is a constant string, and "" otherwise.
func (sr sagaReader) firstStringArg(call *ast.CallExpr) string {
	if len(call.Args) > 0 {
		if value := sr.c.p.Info.Types[call.Args[0]].Value; value != nil && value.Kind() == constant.String {
			return constant.StringVal(value)
		}
	}

	return ""
}
