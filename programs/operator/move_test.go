package operator

import "testing"

func TestReplaceSetting(t *testing.T) {
	const value = `postgres://u:"@h/d?a=1&b=2`
	const encoded = `"postgres://u:\"@h/d?a=1&b=2"`
	for object, want := range map[string]string{
		`{"database":"a"}`: `{"database":` + encoded + `}`,
		`{"node": {"database": 1}, "Database" :  "a" , "z": [1.0]}`: `{"node": {"database": 1}, "Database" :  ` +
			encoded + ` , "z": [1.0]}`,
		`{"state": "database"}`: "",
	} {
		got, err := replaceSetting([]byte(object), "database", value)
		if string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %s, %v; want %s", object, got, err, want)
		}
	}
}
