// Package lines reads commands from standard input and answers them, a JSON object a line.
package lines

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"time"
)

const timeMax = 50 * time.Second

// Moment is how long a member listens at a time.
const Moment = 200 * time.Millisecond

// Header is a name and a value that may be null.
type Header struct {
	Name  string
	Value []byte
}

// Record is one as the commands write it; bytes are base64 in JSON.
type Record struct {
	Topic     string   `json:"topic"`
	Partition int32    `json:"partition"`
	Offset    int64    `json:"offset"`
	Key       []byte   `json:"key"`
	Value     []byte   `json:"value"`
	Headers   []Header `json:"headers"`
	Timestamp *int64   `json:"timestamp"`
}

// Command is any of them.
type Command struct {
	Do         string            `json:"do"`
	Topic      string            `json:"topic"`
	Topics     []string          `json:"topics"`
	Codec      string            `json:"codec"`
	Idempotent bool              `json:"idempotent"`
	Records    []Record          `json:"records"`
	Count      int               `json:"count"`
	Committed  bool              `json:"committed"`
	Member     string            `json:"member"`
	Group      string            `json:"group"`
	Assignor   string            `json:"assignor"`
	Instance   *string           `json:"instance"`
	Partitions int32             `json:"partitions"`
	Settings   map[string]string `json:"settings"`
	Mechanism  string            `json:"mechanism"`
	User       string            `json:"user"`
	Password   string            `json:"password"`
	Authority  string            `json:"ca"`
}

// Answer has the fields that a command asks for.
type Answer map[string]any

// MarshalJSON writes a header as an array of two.
func (h Header) MarshalJSON() ([]byte, error) {
	return json.Marshal([2]any{h.Name, h.Value})
}

// UnmarshalJSON reads an array of two.
func (h *Header) UnmarshalJSON(text []byte) error {
	return json.Unmarshal(text, &[2]any{&h.Name, &h.Value})
}

// Serve has each command carried out, until there are no more.
func Serve(run func(context.Context, Command, Answer) error) {
	commands := bufio.NewReader(os.Stdin)
	answers := json.NewEncoder(os.Stdout)
	for {
		line, err := commands.ReadBytes('\n')
		if err != nil {
			return
		}
		var command Command
		answer := Answer{}
		err = json.Unmarshal(line, &command)
		if err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), timeMax)
			err = run(ctx, command, answer)
			cancel()
		}
		if err != nil {
			answer = Answer{"error": err.Error()}
		}
		if answers.Encode(answer) != nil {
			return
		}
	}
}

// Unknown says that a client cannot do it.
func Unknown(command Command) error {
	return fmt.Errorf("unknown command %q", command.Do)
}
