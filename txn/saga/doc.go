// Package saga runs long work in steps that each commit at once, and compensates the completed steps if one fails. A
// saga is recorded in a coterie.Journal and continues after a crash.
//
// Use it for work across services that hold no locks for each other: book a flight, a hotel and a car, or none. Do not
// use it where others must not see the steps between. Package twophase is for that case.
//
// The last step of this saga fails, so Run undoes the first two and returns an error. Error checks are omitted.
//
//	book := func(what string, err error) saga.Step {
//		return saga.Step{
//			Name: what,
//			Do: func(_ context.Context, c saga.Call) ([]byte, error) {
//				if err != nil {
//					return nil, saga.Rejected(err) // a permanent failure
//				}
//				return []byte(what + "-7"), nil
//			},
//			Undo: func(_ context.Context, c saga.Call) error {
//				fmt.Println("give back", string(c.Results[what]))
//				return nil
//			},
//		}
//	}
//	engine, err := saga.Start(saga.Config{
//		Journal: &host.MemoryJournal{}, // from transport/host; a wal.Log survives a crash
//		Definitions: []saga.Definition{{Name: "journey", Steps: []saga.Step{
//			book("flight", nil), book("hotel", nil), book("car", errors.New("no car left")),
//		}}},
//	})
//	defer engine.Close()
//	err = engine.Run(context.Background(), "journey", "order-1", []byte("ada")) // definition, saga ID, Call.Input
//
// # Guarantees
//
//   - Once Begin or Run has recorded a saga, it ends fully done or fully compensated, through any number of crashes, as
//     soon as its steps and compensations succeed. A compensation that fails repeatedly makes the saga Stuck, which
//     Status shows; Retry and every restart try again.
//   - Each step and each compensation is called at least once, and again after a crash that hid its response. Both must
//     be idempotent, by Call.Key or by Once.
//   - Compensations run in the reverse order of the steps. Compensations of parallel steps run in parallel.
//   - No step begins once a saga compensates, and no compensation begins while a step still runs.
//   - A step with an unknown outcome (a timeout, an error, a crash) is compensated too. The exception is a step that
//     reports by [Rejected], at its first try, that nothing happened.
//   - Retries are bounded in number, and their pauses grow.
//
// # Deploys
//
// A saga runs the steps that its definition had at Begin, and Start fails if the program lacks one of them. To withdraw a
// deploy that added a step:
//
//  1. Keep the new version running, and stop calling Begin and Run.
//  2. Wait until [Engine.Unfinished] is empty. [Engine.Cancel] ends a saga that hangs in the new step.
//     If the step's Undo cannot succeed either, restart with an Undo that logs the saga for manual repair and returns nil.
//  3. Start the previous version. Finished sagas need no definition.
//
// To avoid that pause, add the step in a second definition, such as "order-2". To withdraw it, begin new sagas with the
// first definition again. Remove the second one when Unfinished lists no saga of it.
//
// # Costs
//
// A saga of n steps that succeeds takes n+1 forced writes: one before its first step, one after each. A saga that fails
// after k steps takes one more for the failure and one for each compensation. Cancel takes one too. Sagas that run at
// the same time share syncs.
//
// # Fault model
//
// The process crashes at any moment and returns with its journal and the same definitions. Steps may do their work and
// fail to report it, and may be late: Once suppresses a step that arrives after its own compensation.
//
// # Papers
//
// Garcia-Molina and Salem, "Sagas", ACM SIGMOD 1987: backward recovery by compensation (section 5), parallel steps
// (section 7). The barrier Once follows the sub-transaction barrier of dtm (github.com/dtm-labs/dtm).
package saga
