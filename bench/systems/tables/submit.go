package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/statemachine"
)

const (
	fleetWorkers  = 10_000
	submitsPerRun = 1000
)

// compareSubmit measures a write that scans rows with Go maps, with and without Atomic.
func compareSubmit() error {
	withoutAtomic := slices.DeleteFunc(slices.Clone(fleet.Declarations), func(d statemachine.On[*fleet.State]) bool {
		rule := d.Declaration().Rule
		return rule == "atomic writes" || strings.HasPrefix(rule, "temporary error") // which requires Atomic
	})
	if len(withoutAtomic) != len(fleet.Declarations)-2 {
		return errors.New("the rules of example/fleet have changed")
	}
	var ratios []float64
	for range *pairs {
		plain, plainErr := submitCPUSeconds(withoutAtomic)
		atomic, atomicErr := submitCPUSeconds(fleet.Declarations)
		if err := errors.Join(plainErr, atomicErr); err != nil {
			return err
		}
		ratios = append(ratios, atomic/plain)
	}
	fmt.Printf("| CPU of `submit` with %d labelled workers: atomic / plain | %.2f (quartiles %.2f and %.2f) |\n",
		fleetWorkers, quantile(ratios, 0.5), quantile(ratios, 0.25), quantile(ratios, 0.75))
	return nil
}

func newFleet() *fleet.State {
	s := fleet.New()
	for i := range fleetWorkers {
		name := fmt.Sprint("worker", i)
		s.Workers.Set(name, fleet.Worker{Name: name, Capacity: 8, Labels: map[string]string{"pool": "gpu", "host": name}})
	}
	return s
}

// submitCPUSeconds returns the CPU time of one run, including garbage collection.
func submitCPUSeconds(declarations []statemachine.On[*fleet.State]) (float64, error) {
	m, err := statemachine.NewMachine(newFleet, declarations...)
	if err != nil {
		return 0, err
	}
	before, beforeErr := machine.TotalCPUTime([]int{os.Getpid()})
	for i := range uint64(submitsPerRun) {
		request, err := fleet.Submit.With(fleet.Spec{Owner: "ann", Name: fmt.Sprint(i), CPU: 1})
		if err != nil {
			return 0, err
		}
		response, err := m.Apply(statemachine.Meta{Index: i + 1, Version: 1}, request.Command)
		if err != nil {
			return 0, err
		}
		if _, err := fleet.Submit.DecodeResponse(response); err != nil {
			return 0, err
		}
	}
	after, afterErr := machine.TotalCPUTime([]int{os.Getpid()})
	return (after - before).Seconds(), errors.Join(beforeErr, afterErr)
}
