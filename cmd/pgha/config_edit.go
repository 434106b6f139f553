package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
)

// editErrorPrefix marks the validation error at the top of the edited file.
const editErrorPrefix = "# ERROR: "

// editConfig opens all settings in an editor and applies them once they are valid.
func editConfig(c *cli.Context) error {
	local := localClient()
	doc, err := local.SettingsDocument(c.Context)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp("", "pgha-settings-*.yml")
	if err != nil {
		return fmt.Errorf("create temporary file: %w", err)
	}
	path := f.Name()
	if err := f.Close(); err != nil {
		return fmt.Errorf("create temporary file: %w", err)
	}
	req := api.SettingsRequest{Rev: doc.Rev}
	err = editAndApply(c, local, path, doc.Text, &req)
	if err == nil || errors.Is(err, errDeclined) && req.Document == "" {
		return errors.Join(err, os.Remove(path))
	}
	return fmt.Errorf("%w (your edits are saved in %s)", err, path)
}

func editAndApply(c *cli.Context, local *api.Local, path, text string, req *api.SettingsRequest) error {
	p, err := editUntilValid(c, local, path, text, req)
	if err != nil {
		return err
	}
	if len(p.Diff) == 0 {
		fmt.Fprintln(os.Stderr, "Nothing was changed.")
		return outputResult(c, p, "") // --json always prints a document
	}
	printPlanWithImpact(os.Stderr, p, c.Bool("restart"))
	if err := confirm(c.Context, canSkipPrompt(c), "Make these changes?"); err != nil {
		return err
	}
	return changeConfig(c, *req)
}

// editUntilValid reopens the editor, with the error at the top, until the text is valid or left unchanged. It stores the text in req.
func editUntilValid(c *cli.Context, local *api.Local, path, text string, req *api.SettingsRequest) (api.SettingsPlan, error) {
	var lastErr error
	for {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return api.SettingsPlan{}, fmt.Errorf("write the file to edit: %w", err)
		}
		if err := runEditor(c, path); err != nil {
			return api.SettingsPlan{}, err
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return api.SettingsPlan{}, fmt.Errorf("read the edited file: %w", err)
		}
		isRetry := strings.HasPrefix(text, editErrorPrefix)
		if string(data) == text {
			if isRetry {
				return api.SettingsPlan{}, fmt.Errorf("the error was not corrected: %w", errDeclined)
			}
			return api.SettingsPlan{Rev: req.Rev, Diff: []config.Diff{}}, nil
		}
		edited := stripErrorLines(string(data))
		if strings.TrimSpace(edited) == "" {
			return api.SettingsPlan{}, fmt.Errorf("the text is empty: %w", errDeclined)
		}
		if edited == req.Document { // a scripted editor would loop forever
			return api.SettingsPlan{}, lastErr
		}
		req.Document = edited
		p, err := local.PlanSettings(c.Context, *req)
		if err == nil {
			return p, nil
		}
		say(os.Stderr, "pgha: %v", err)
		lastErr = err
		text = editErrorPrefix + strings.ReplaceAll(err.Error(), "\n", " ") + "\n" + edited
	}
}

func stripErrorLines(text string) string {
	var b strings.Builder
	s := bufio.NewScanner(strings.NewReader(text))
	s.Buffer(nil, 1<<20)
	for s.Scan() {
		if !strings.HasPrefix(s.Text(), editErrorPrefix) {
			b.WriteString(s.Text() + "\n")
		}
	}
	return b.String()
}

// runEditor opens the user's editor through the shell, because EDITOR may contain options.
func runEditor(c *cli.Context, path string) error {
	editor := cmp.Or(os.Getenv("VISUAL"), os.Getenv("EDITOR"))
	if editor == "" {
		editor = "sensible-editor"
		if _, err := exec.LookPath(editor); err != nil {
			editor = "vi"
		}
	}
	cmd := exec.CommandContext(c.Context, "/bin/sh", "-c", editor+` "$1"`, "sh", path)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("run the editor %s: %w", editor, err)
	}
	return nil
}
