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
	// What the worker logs about items.
	Notes []struct {
		Item uint
		Text string
	}
	// Leases may have run since the request, while the answer waited for the network or a frozen process.
	askedAt time.Time
}

type delivery struct {
	Message
	Receipt string
	// Which of the answer's bodies this message has, from 1. Only cutBodies writes this field into the JSON.
	BodyNumber uint `json:"#"`
}

// parseAnswer keeps the bodies away from encoding/json, which takes several times as long for them as base64 does.
func parseAnswer(text []byte) (answer channelAnswer, err error) {
	rest, bodies := cutBodies(text)
	if json.Unmarshal(rest, &answer) != nil {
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
func cutBodies(text []byte) (rest []byte, bodies [][]byte) {
	for {
		before, value, _ := bytes.Cut(text, []byte(`"body":"`))
		encoded, after, isFound := bytes.Cut(value, []byte(`"`))
		body := make([]byte, base64.StdEncoding.DecodedLen(len(encoded)))
		length, err := base64.StdEncoding.Decode(body, encoded)
		if !isFound || err != nil {
			return append(rest, text...), bodies
		}
		bodies = append(bodies, body[:length])
		rest = append(rest, before...)
		rest = append(rest, `"#":`+strconv.Itoa(len(bodies))...)
		text = after
	}
}

// matches says whether this can be the answer to so many items, and to a poll for count messages unless that is 0.
func (a channelAnswer) matches(items, count int) bool {
	for _, note := range a.Notes {
		if note.Item >= uint(items) {
			return false
		}
	}
	for _, message := range a.Messages {
		if message.ID == "" || message.Receipt == "" || message.Body == nil {
			return false
		}
	}
	return len(a.Results) == items && len(a.Messages) <= count && (count == 0 || a.Messages != nil)
}

// granted returns for how long the node has extended the lease of an item. It returns 0 if the lease is lost.
func (a channelAnswer) granted(index int, asked time.Duration) time.Duration {
	if a.Results[index] != "done" {
		return 0
	}
	for _, cut := range a.Cut {
		if cut.Item == index {
			return time.Duration(cut.Seconds * float64(time.Second))
		}
	}
	return asked
}
