package nsquorum

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"strconv"
	"time"
)

// A channelAnswer is the body of an answer of /receive or /settle.
type channelAnswer struct {
	Messages []delivery
	Prefetch bool
	Results  []string
	Cut      []struct {
		Item    int
		Seconds float64
	}
}

type delivery struct {
	Message
	Receipt string
	// Which of the answer's bodies this message has, from 1. Only cutBodies writes this field into the JSON.
	BodyNumber uint `json:"#"`
	// When the lease has begun, as far as the worker can tell: at the answer, or at the end of the poll's wait.
	leasedAt time.Time
}

// parseAnswer keeps the bodies away from encoding/json, which takes several times as long for them as base64 does.
func parseAnswer(text []byte) (answer channelAnswer, err error) {
	rest := buffers.Get().(*bytes.Buffer)
	defer recycle(rest)
	bodies := cutBodies(text, rest)
	if json.Unmarshal(rest.Bytes(), &answer) != nil {
		// A header with the name body may have been cut too, and its number is no text.
		answer = channelAnswer{}
		err = json.Unmarshal(text, &answer)
		return answer, err
	}
	for i := range answer.Messages {
		if index := answer.Messages[i].BodyNumber - 1; index < uint(len(bodies)) {
			answer.Messages[i].Body = bodies[index]
		}
	}
	return answer, nil
}

// cutBodies copies text to rest, and replaces each "body":"BASE64" by "#":NUMBER. Within a JSON string, the
// quotes would be escaped.
func cutBodies(text []byte, rest *bytes.Buffer) (bodies [][]byte) {
	for {
		before, value, _ := bytes.Cut(text, []byte(`"body":"`))
		encoded, after, isFound := bytes.Cut(value, []byte(`"`))
		body := make([]byte, base64.StdEncoding.DecodedLen(len(encoded)))
		length, err := base64.StdEncoding.Decode(body, encoded)
		if !isFound || err != nil {
			rest.Write(text)
			return bodies
		}
		bodies = append(bodies, body[:length])
		rest.Write(before)
		rest.WriteString(`"#":` + strconv.Itoa(len(bodies)))
		text = after
	}
}

// granted returns for how long the node has extended the lease of an item. It returns 0 if the lease is lost.
func (a channelAnswer) granted(index int, asked time.Duration) time.Duration {
	if a.Results[index] != "done" {
		return 0
	}
	if left, isCut := a.cutTo(index); isCut {
		return left
	}
	return asked
}

// cutTo returns what a limit has left of an item's delay or lease, if the node has cut it.
func (a channelAnswer) cutTo(index int) (left time.Duration, isCut bool) {
	for _, cut := range a.Cut {
		if cut.Item == index {
			return time.Duration(cut.Seconds * float64(time.Second)), true
		}
	}
	return 0, false
}
