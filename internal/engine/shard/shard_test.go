package shard

import "testing"

func TestSlot(t *testing.T) {
	if got := Slot("123456789"); got != 0x31c3 { // the check value of CRC-16/XMODEM
		t.Errorf("slot %#x, want 0x31c3", got)
	}
	for key, want := range map[string]string{"": "", "{a}b": "a", "x{a}{b}": "a", "{}{a}": "{}{a}", "{{a}}": "{a", "}a{": "}a{", "}{a}": "a"} {
		if got := hashTag(key); got != want {
			t.Errorf("hashTag(%q) = %q, want %q", key, got, want)
		}
	}
}

// Splitting requires that each new shard takes all its slots from a single old shard.
func TestMultiplyingTheCountSubdividesEachShard(t *testing.T) {
	for count := 1; count <= CountMax; count++ {
		for factor := 2; factor*count <= CountMax; factor++ {
			for slot := range Slots {
				if parent := (Group(slot, factor*count)-FirstGroup)/uint64(factor) + FirstGroup; parent != Group(slot, count) {
					t.Fatalf("slot %d, count %d, factor %d: parent is group %d", slot, count, factor, parent)
				}
			}
		}
	}
}
