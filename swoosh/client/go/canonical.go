package swoosh

import (
	"bytes"
	"encoding/json"
	"fmt"
	"sort"
	"strconv"
	"strings"
)

const maxInteger = 1<<53 - 1

// Canonical returns the bytes that SWOOSH hashes and signs for a value: RFC 8785, with integers as the only numbers.
// It takes whatever json.Marshal takes. The output of json.Marshal itself will not do, because it escapes <, >, &,
// U+2028 and U+2029, and does not sort the fields of a struct.
//
// Nodes refuse text that is not in Unicode normal form C, which the standard library cannot produce or check.
// Bytes that are not valid UTF-8 become U+FFFD, as in json.Marshal, and are signed and stored as that.
func Canonical(value any) ([]byte, error) {
	encoded, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	decoder := json.NewDecoder(bytes.NewReader(encoded))
	decoder.UseNumber()
	var plain any
	if err := decoder.Decode(&plain); err != nil {
		return nil, err
	}
	var out bytes.Buffer
	if err := writeValue(&out, plain); err != nil {
		return nil, err
	}
	return out.Bytes(), nil
}

func writeValue(out *bytes.Buffer, value any) error {
	switch value := value.(type) {
	case nil:
		out.WriteString("null")
	case bool:
		out.WriteString(strconv.FormatBool(value))
	case string:
		writeString(out, value)
	case json.Number:
		number, err := value.Int64()
		if err != nil || number < -maxInteger || number > maxInteger {
			return fmt.Errorf("%s is not an integer within ±(2^53-1); send it as a string", value)
		}
		out.WriteString(strconv.FormatInt(number, 10))
	case []any:
		return writeArray(out, value)
	case map[string]any:
		return writeObject(out, value)
	}
	return nil
}

func writeArray(out *bytes.Buffer, items []any) error {
	out.WriteByte('[')
	for i, item := range items {
		if i > 0 {
			out.WriteByte(',')
		}
		if err := writeValue(out, item); err != nil {
			return fmt.Errorf("item %d: %w", i, err)
		}
	}
	out.WriteByte(']')
	return nil
}

func writeObject(out *bytes.Buffer, fields map[string]any) error {
	names := make([]string, 0, len(fields))
	for name := range fields {
		if name == "" || strings.ContainsFunc(name, func(r rune) bool { return r < ' ' || r > '~' }) {
			return fmt.Errorf("the field name %q must be printable ASCII, and not empty", name)
		}
		names = append(names, name)
	}
	sort.Strings(names)
	out.WriteByte('{')
	for i, name := range names {
		if i > 0 {
			out.WriteByte(',')
		}
		writeString(out, name)
		out.WriteByte(':')
		if err := writeValue(out, fields[name]); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	out.WriteByte('}')
	return nil
}

var escapes = map[rune]string{'"': `\"`, '\\': `\\`, '\b': `\b`, '\f': `\f`, '\n': `\n`, '\r': `\r`, '\t': `\t`}

func writeString(out *bytes.Buffer, text string) {
	out.WriteByte('"')
	for _, r := range text {
		if escape, ok := escapes[r]; ok {
			out.WriteString(escape)
		} else if r < ' ' {
			fmt.Fprintf(out, `\u%04x`, r)
		} else {
			out.WriteRune(r)
		}
	}
	out.WriteByte('"')
}
