using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// A transaction: its zxid and its bytes. The leader encodes the bytes once; the same bytes are written to the log, sent to every learner and read
/// back from the log. ZAB reads them only if <see cref="Kind"/> is <see cref="TxnKind.Reconfiguration"/>.
/// </summary>
/// <param name="Zxid">The position in the total order.</param>
/// <param name="Kind">Whether ZAB itself must read the payload.</param>
/// <param name="Payload">The bytes. They never change after the transaction is created.</param>
internal sealed record Txn(Zxid Zxid, TxnKind Kind, ReadOnlyMemory<byte> Payload);
