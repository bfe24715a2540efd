using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Replica.Clients;

/// <summary>
/// Linearizable reads of this server's clients. Each waits until a quorum has confirmed the leader, and until this server has applied what was committed by
/// then. Each read gets a ticket, which is an increasing number. The confirmation of a ticket also confirms all earlier tickets.
/// </summary>
internal sealed class LinearizableReads
{
    private readonly Deque<(long Ticket, ConnectedClient Client)> _waiting = new();
    private readonly Deque<(long Ticket, Zxid Committed)> _confirmed = new();
    private long _lastTicket;
    private long _ready;

    /// <summary>Adds a read of a client.</summary>
    /// <returns>Its ticket.</returns>
    public long Add(ConnectedClient client)
    {
        _waiting.Add((++_lastTicket, client));
        return _lastTicket;
    }

    /// <summary>Whether the read may be answered.</summary>
    public bool IsReady(long ticket) => ticket <= _ready;

    /// <summary>Records that the leader is confirmed.</summary>
    /// <param name="ticket">The last read that is confirmed.</param>
    /// <param name="committed">What must be applied before the reads are answered.</param>
    /// <exception cref="FormatException">No such read waits for a confirmation.</exception>
    public void Confirm(long ticket, Zxid committed)
    {
        var last = _confirmed.Count > 0 ? _confirmed[_confirmed.Count - 1].Ticket : _ready;
        if (ticket <= last || ticket > _lastTicket)
        {
            throw new FormatException($"the leader is confirmed for read {ticket}, but reads {last + 1} to {_lastTicket} wait");
        }

        _confirmed.Add((ticket, committed));
    }

    /// <summary>Removes the next read that may be answered.</summary>
    public bool TryTakeReady(Zxid applied, out ConnectedClient client)
    {
        while (_confirmed.Count > 0 && _confirmed[0].Committed <= applied)
        {
            _ready = _confirmed.RemoveFirst().Ticket;
        }

        if (_waiting.Count == 0 || !IsReady(_waiting[0].Ticket))
        {
            client = null!;
            return false;
        }

        client = _waiting.RemoveFirst().Client;
        return true;
    }
}
