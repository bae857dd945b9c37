package shop

import sm "github.com/connectraft/connect/statemachine"

type Aisle struct {
	Next  *Aisle
	Items sm.Map[string, Item]
}

type Chain struct{ Next *Chain }

type Warehouse struct {
	Direct   sm.Map[int, sm.Map[int, int]] // want contain a Map
	Indirect sm.Map[int, []*Aisle]         // want composite statemachine.Key
	Small    sm.Map[int, Aisle]            //connect:allow an aisle has few items
	Chains   sm.Map[int, Chain]
	Labels   sm.Map[int, map[string]string]
	Main     Aisle
}
