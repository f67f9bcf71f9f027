// Checks that a history of one key is linearizable. It reads a JSON list of operations, and prints Ok, Illegal or Unknown.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/anishathalye/porcupine"
)

// An operation has seen the key at offset Before, and left it at After. Only a successful write changes it.
type operation struct {
	Call, Return  int64
	Before, After int64
}

func main() {
	var operations []operation
	if err := json.NewDecoder(os.Stdin).Decode(&operations); err != nil {
		log.Fatal(err)
	}
	history := make([]porcupine.Operation, len(operations))
	for i, it := range operations {
		history[i] = porcupine.Operation{Call: it.Call, Return: it.Return, Input: it.Before, Output: it.After}
	}
	register := porcupine.Model{
		Init: func() any { return int64(-1) },
		Step: func(state, before, after any) (bool, any) { return state == before, after },
	}
	fmt.Print(porcupine.CheckOperationsTimeout(register, history, 5*time.Minute))
}
