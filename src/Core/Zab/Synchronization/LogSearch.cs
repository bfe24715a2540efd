using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Zab;

/// <summary>
/// Finds the last transaction of an epoch that this server's log has in common with another server's log, by binary search on disk. That is possible because a
/// log has every counter of an epoch up to its last one.
/// </summary>
/// <param name="last">The last zxid of the other log.</param>
/// <param name="known">A zxid that this log is known to have. The log can be read after this zxid.</param>
internal sealed class LogSearch(Zxid last, Zxid known = default)
{
    private uint _present = known.Epoch == last.Epoch ? known.Counter : 0;
    private uint _absent = last.Counter + 1;
    private uint _asked = last.Counter;

    /// <summary>Creates the next log read, which requests one transaction.</summary>
    public ZabEffect.ReadLog Next(long requestId)
    {
        var asked = Zxid.Of(last.Epoch, _asked);
        return new ZabEffect.ReadLog(requestId, new Zxid(asked.Value - 1), asked, 1);
    }

    /// <summary>Handles the transactions read.</summary>
    /// <returns>The last common zxid, with counter 0 if this log has nothing of the epoch; null if the search continues.</returns>
    public Zxid? Continue(IReadOnlyList<Txn> txns)
    {
        if (txns.Count > 0)
        {
            Invariant.That(txns[0].Zxid == Zxid.Of(last.Epoch, _asked), $"the log was asked for counter {_asked} of epoch {last.Epoch} and returned {txns[0].Zxid}");
            _present = _asked;
        }
        else
        {
            _absent = _asked;
        }

        _asked = _present + ((_absent - _present) / 2);
        return _present + 1 < _absent ? null : Zxid.Of(last.Epoch, _present);
    }
}
