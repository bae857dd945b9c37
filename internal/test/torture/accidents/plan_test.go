package accidents

import (
	"fmt"
	"reflect"
	"slices"
	"testing"
)

func TestASeedDrawsTheSameAccidents(t *testing.T) {
	for seed := range uint64(200) {
		if first, again := draw(seed), draw(seed); !reflect.DeepEqual(first, again) {
			t.Fatalf("seed %d draws %+v and %+v", seed, first, again)
		}
	}
}

func TestEverythingIsDrawn(t *testing.T) {
	kinds, damaged, sizes, groups := map[kind]int{}, map[damageKind]int{}, map[int]int{}, map[uint64]int{}
	waits, rejoins := 0, map[string]int{}
	for seed := range uint64(500) {
		p := draw(seed)
		sizes[p.size]++
		groups[p.groups]++
		if !p.guaranteed() {
			waits++
		}
		for _, a := range p.accidents {
			kinds[a.kind]++
			if a.kind == damage {
				damaged[a.damage]++
			}
			if a.kind == rejoin {
				rejoins[fmt.Sprint(a.stage, a.setback)]++
			}
			for _, b := range p.accidents {
				if a.begin >= b.end && b.kind != rejoin { // which goes on until its setback
					t.Errorf("seed %d: %v begins when %v is over", seed, &a, &b)
				}
			}
		}
		if slices.ContainsFunc(p.accidents, func(a accident) bool { return a.kind == rejoin }) {
			if !p.guaranteed() {
				t.Errorf("seed %d: a member rejoins a cluster that may refuse", seed)
			}
		} else if len(p.accidents) < 2 || len(p.accidents) > 3 {
			t.Errorf("seed %d has %d accidents", seed, len(p.accidents))
		}
	}
	if len(sizes) != 2 || len(groups) != 3 || waits == 0 || waits > 100 {
		t.Errorf("sizes %v, groups %v, %d of 500 clusters may refuse", sizes, groups, waits)
	}
	if len(rejoins) != 4*int(stages) {
		t.Errorf("not each of four setbacks at each stage: %v", rejoins)
	}
	for _, w := range weights {
		if kinds[w.kind] == 0 {
			t.Errorf("no %s in 500 rounds", w.kind)
		}
	}
	for _, d := range damages {
		if damaged[d] == 0 {
			t.Errorf("no %s in 500 rounds", d)
		}
	}
}

func TestGuarantee(t *testing.T) {
	lost := func(victim int) accident { return accident{kind: damage, victims: []int{victim}} }
	for _, test := range []struct {
		name      string
		size      int
		accidents []accident
		want      bool
	}{
		{"power alone takes nothing", 3, []accident{{kind: powerCut, victims: []int{0, 1, 2}}}, true},
		{"one disk of three", 3, []accident{lost(1), {kind: powerCut, victims: []int{0, 2}}}, true},
		{"two disks of three", 3, []accident{lost(1), lost(2)}, false},
		{"one disk twice", 3, []accident{lost(1), lost(1)}, true},
		{"two disks of five", 5, []accident{lost(1), lost(2)}, true},
		{"three disks of five", 5, []accident{lost(1), lost(2), lost(3)}, false},
		{"one disk of two that stay", 3, []accident{lost(1), {kind: remove, victims: []int{0}}}, false},
		{"the disk of the one that leaves", 3, []accident{lost(1), {kind: remove, victims: []int{1}}}, true},
		{"two disks of three, both leave", 3, []accident{lost(0), lost(1),
			{kind: replace, victims: []int{0, 1}}}, false},
		{"two disks of three, one rejoins", 3, []accident{lost(1), {kind: rejoin, victims: []int{2}}}, false},
		{"one disk of four", 3, []accident{lost(1), {kind: add}}, true},
		{"two disks of five that become six", 5, []accident{lost(1), lost(2), {kind: add}}, true},
	} {
		p := plan{size: test.size, accidents: test.accidents}
		if got := p.guaranteed(); got != test.want {
			t.Errorf("%s: guaranteed %v, want %v", test.name, got, test.want)
		}
	}
}
