package patroni

// SlotOriginKey is the key that records a slot's origin in Patroni's configuration; Patroni ignores it. A slot without it belongs
// to a member or was added with patronictl.
const (
	SlotOriginKey     = "by"
	slotOriginSetting = "setting"
	// SlotOriginClient marks a logical slot created by a client. The launcher keeps Patroni from recreating it on the primary
	// after the client drops it.
	SlotOriginClient = "client"
)

func slotOrigin(slots map[string]any, name string) any {
	slot, _ := slots[name].(map[string]any)
	return slot[SlotOriginKey]
}
