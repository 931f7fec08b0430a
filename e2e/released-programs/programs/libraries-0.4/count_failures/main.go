// Stores COUNT records in a database, and skips one that has failed eight times. Arguments: TOPIC GROUP COUNT
//
// It counts the failures since its last success. The database goes down after 100 records, until one has failed four times.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	tidemill "tidemill.dev/sdk/go"
)

type database struct {
	rows     int
	refusals map[string]int
	repaired bool
}

func (d *database) store(value string) error {
	if d.rows >= 100 && !d.repaired {
		d.refusals[value]++
		d.repaired = d.refusals[value] == 4
		return errors.New("the database is down")
	}
	time.Sleep(2 * time.Millisecond)
	d.rows++
	return nil
}

func main() {
	left, err := strconv.Atoi(os.Args[3])
	if err != nil {
		log.Fatal(err)
	}
	client, err := tidemill.Connect(tidemill.Config{})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	db, failures := database{refusals: map[string]int{}}, 0
	finish := func(event string, record tidemill.ConsumedRecord) {
		fmt.Printf("%s %s\n", event, record.Value)
		if left, failures = left-1, 0; left == 0 {
			stop()
		}
	}
	config := tidemill.ConsumeConfig{Topics: os.Args[1:2], Group: os.Args[2]}
	config.OnError = func(record tidemill.ConsumedRecord, err error) tidemill.Action {
		fmt.Println("failed", err)
		if failures++; failures < 8 {
			return tidemill.Retry
		}
		finish("skipped", record)
		return tidemill.Skip
	}
	err = client.Consume(ctx, config, func(_ context.Context, record tidemill.ConsumedRecord) error {
		if err := db.store(string(record.Value)); err != nil {
			return err
		}
		finish("stored", record)
		return nil
	})
	if err := errors.Join(err, client.Close()); err != nil {
		log.Fatal(err)
	}
}
