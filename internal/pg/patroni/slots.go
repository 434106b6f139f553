package patroni

// SlotBy is a key of a slot in Patroni's configuration, which Patroni ignores: who
// asked for the slot. Without it, it is a member's, or was put there with patronictl.
const (
	SlotBy        = "by"
	slotBySetting = "setting"
	// SlotByClient is a logical slot that a client made. The launcher keeps Patroni
	// from making it anew on the primary once its client has dropped it.
	SlotByClient = "client"
)

func by(slots map[string]any, name string) any {
	slot, _ := slots[name].(map[string]any)
	return slot[SlotBy]
}
