package nsquorum

import (
	"encoding/json"
	"reflect"
	"testing"
)

func TestAnAnswerIsReadAsByThePackageJSON(t *testing.T) {
	for _, messages := range []string{
		`{"id":"1","body":"YQ=="},{"body":"","receipt":"r"},{"body":"YmM="}`,
		`{"headers":{"body":"YQ=="},"body":"Yg=="},{"body":"Yw=="}`,
		`{"body":"YQ=="},{"headers":{"body":"no base64"},"body":"Yg=="}`,
		`{"order_key":"\"body\":\"YQ==\"","dedup_key":"body","body":"Yg=="}`,
		`{"body": "YQ=="},{"body":"Yg=="},{"body":"\/w=="},{"body":"Yw=="}`,
		`{"body":"YQ"}`,
		`{"body":"YQ==`,
	} {
		text := []byte(`{"messages":[` + messages + `],"prefetch":true}`)
		var expected channelAnswer
		expectedErr := json.Unmarshal(text, &expected)
		found, err := parseAnswer(text)
		for i := range found.Messages {
			found.Messages[i].BodyNumber = 0
		}
		if (err == nil) != (expectedErr == nil) || !reflect.DeepEqual(found, expected) {
			t.Errorf("%s gives %+v and %v, not %+v and %v", text, found, err, expected, expectedErr)
		}
	}
}
