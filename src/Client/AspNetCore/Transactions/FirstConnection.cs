using GrainKeeper.Client.Scheduling;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.DependencyInjection;

namespace GrainKeeper.Client.Transactions;

/// <summary>A service starts without its servers. It waits for a failover only after its first connection.</summary>
internal static class FirstConnection
{
    /// <summary>Returns the errors of the servers if none has accepted the session yet; otherwise null.</summary>
    public static async ValueTask<string?> FindFailuresAsync(HttpContext http)
    {
        var session = http.RequestServices.GetService<IGrainKeeperClient>()?.Unwrap()?.Session;
        if (session is not { FirstConnected.IsCompleted: false } || !InjectedContexts.AreEnabled(http.RequestServices))
        {
            return null;
        }

        await session.FirstConnected.InContext()
            .WaitAsync(SessionWait.OfFirstConnection, ProgramContext.Time, http.RequestAborted).EndedOnPool();
        return session.FirstConnected.IsCompleted ? null : $"{session.Failures}";
    }
}
