/// The reason why a member temporarily cannot write to its files, although their contents are intact.
package enum WriteStall: Sendable { case diskFull, locked, removed }
