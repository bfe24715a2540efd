using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Hosting;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Transactions;

/// <summary>
/// A work begins without the servers. When it first needs them, it may have locked rows. So it waits for its session no
/// longer than <c>BeginAsync</c> waits for an id.
/// </summary>
internal static class SessionWait
{
    /// <summary>
    /// How long a request waits for the first connection of its service. A client pauses for up to one second between
    /// its attempts, so its caller may have connected earlier.
    /// </summary>
    public static readonly TimeSpan OfFirstConnection = TimeSpan.FromSeconds(2);

    private const int Pause = 20;

    /// <summary>Throws if the session has no server after a limit.</summary>
    public static async Task RequireAsync(
        GrainKeeperClient client, BuilderRole role, TimeSpan beginTimeout, CancellationToken token = default)
    {
        var isFirst = role is BuilderRole.Endpoint && !client.Session.FirstConnected.IsCompleted;
        var limit = isFirst ? OfFirstConnection : beginTimeout;
        var until = ProgramContext.Ticks + (long)limit.TotalMilliseconds;
        while (client.State == ClientState.Connecting)
        {
            if (ProgramContext.Ticks >= until)
            {
                throw new ConnectionLossException(
                    "the work needs the servers, but no server has accepted the session within "
                    + $"{limit.TotalSeconds:0.###} s ({client.Session.Failures}): start the servers. In a test "
                    + $"without them, set {TransactionSwitch.Key} to false")
                {
                    IsNotApplied = true,
                };
            }

            await ProgramContext.DelayAsync(Pause, token).OnPool();
        }
    }
}
