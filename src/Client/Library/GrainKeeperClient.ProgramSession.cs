using GrainKeeper.Client.Scheduling;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Core.Jute;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Client;

/// <content>The client as the session of transactions over a program's own connections.</content>
public sealed partial class GrainKeeperClient : IProgramSession
{
    // Not the clock of the options, which a test may have stopped.
    private readonly RecordWriteGroups _writeGroups = new(ProgramContext.Time);

    IGrainKeeperClient IProgramSession.Client => this;

    EnlistedTransactionStore IProgramSession.EnlistedTransactions => EnlistedTransactions;

    EnlistedTransactionCleaner IProgramSession.TransactionCleaner => TransactionCleaner;

    RecordWriteGroups IProgramSession.WriteGroups => _writeGroups;

    string IProgramSession.Tree => Tree;

    ILogger? IProgramSession.Logger => Logger;

    TimeProvider IProgramSession.Time => Time;

    bool IProgramSession.IsSessionEnded => IsSessionEnded;

    async Task<IProgramSession> IProgramSession.ReopenAsync(CancellationToken cancellationToken) =>
        await ReopenAsync(cancellationToken).OnPool();

    void IProgramSession.Run(Func<Task> work) => _ = _session.Scheduler.RunOnPoolAsync(work);

    /// <summary>Reads a stat that may show later writes of the session, which therefore do not wait for it.</summary>
    internal async Task<Stat?> StatWithoutBlockingAsync(string path)
    {
        var body = RequestBodies.PathWatch(_session.Chroot.ToServer(path), false);
        var request = new PendingRequest<NodeStat?>(OpCode.Exists, body, path, ReplyBodies.StatIfAny)
        {
            IsInternal = true,
        };
        return (await _session.Enqueue(request).ConfigureAwait(KeepsContext))?.Stat;
    }
}
