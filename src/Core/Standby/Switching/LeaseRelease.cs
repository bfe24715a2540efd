using GrainKeeper.Common.Quorum;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// On the leader of an active ensemble that leaves its pair: makes sure that the standby no longer relies on the lease.
/// Otherwise it could be promoted without a statement while this ensemble serves.
/// </summary>
/// <remarks>
/// Either a quorum of the standby has copied a record with <see cref="StandbyRecord.IsEnding"/>, so that every later
/// leader there knows it. Or a majority of its servers answers that it has left the pair.
/// <para>A standby also distrusts the lease if the other ensemble does not know the pair, and after a start until it
/// has contact.</para>
/// </remarks>
internal sealed class LeaseRelease(PairContext pair, RemoteCalls calls, PendingCommands commands)
{
    /// <summary>The maximum time for the standby's confirmation, in ms. Writes wait for that time.</summary>
    private const int MaxTime = 3_000;

    private HashSet<int> _departed = [];
    private Zxid? _announced;

    /// <summary>Monotonic ms at which the departure fails; <see cref="long.MaxValue"/> if none is waiting.</summary>
    public long Deadline { get; private set; } = long.MaxValue;

    /// <summary>Returns the refusal after the deadline.</summary>
    public static string DescribeFailure(StandbyRecord record) =>
        $"{record.Remote.Name} has not confirmed the end of the lease within {MaxTime} ms, and could be promoted "
        + "without a question. Nothing has changed: repair the connection; or stop it, and run 'gk standby promote' "
        + "here before 'gk standby detach'";

    /// <summary>Returns whether the lease may end. If not, takes the next step. Call it when all is applied.</summary>
    /// <param name="record">The pair.</param>
    /// <param name="last">The last transaction.</param>
    /// <param name="isServing">Whether this leader serves. Otherwise its data may be older than the standby's.</param>
    /// <param name="standbyCommitted">The last transaction that a quorum of the standby has.</param>
    public bool TryRelease(StandbyRecord record, Zxid last, bool isServing, Zxid standbyCommitted)
    {
        if (record is not { Lease: > 0, IsComplete: true, AwaitsReturn: false })
        {
            return true;
        }

        if (Deadline == long.MaxValue)
        {
            Deadline = pair.Now.Monotonic + MaxTime;
            AskForDepartures(record);
        }

        if (record.IsEnding)
        {
            _announced ??= last;
        }
        else if (isServing)
        {
            commands.ProposeRecord(record with { IsEnding = true }, 0);
            return false;
        }

        return standbyCommitted >= _announced || _departed.Count > record.Remote.Servers.Count / 2;
    }

    /// <summary>Forgets the departure, and ignores late responses.</summary>
    public void Reset() => (Deadline, _announced, _departed) = (long.MaxValue, null, []);

    private void AskForDepartures(StandbyRecord record)
    {
        var departed = _departed;
        for (var i = 0; i < record.Remote.Servers.Count; i++)
        {
            var (server, question) = (i, new StandbyQuestion.Position(record.Pair, record.Generation));
            calls.Ask(server, question, pair.Now.Monotonic, answer =>
            {
                if (answer is StandbyAnswer.Refused { Kind: RefusalKind.NotInPair or RefusalKind.Detached })
                {
                    departed.Add(server);
                }
            });
        }
    }
}
