using System.Collections.Concurrent;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Common.AtomicCommit.Programs;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Serialization;
using Orleans.Transactions;

namespace GrainKeeper.Orleans;

/// <summary>
/// The transactional grains of an Orleans service. <c>UseGrainKeeperTransactions</c> registers it: inject it, and pass
/// it to <c>Transactions.RunAsync</c>, or to <c>EnlistAsync</c> of a transaction. Thread-safe.
/// </summary>
public sealed class GrainTransactions : IEnlistableGrains
{
    private const int MaxServiceId = 200;
    private readonly ConcurrentDictionary<string, bool> _warned = new(StringComparer.Ordinal);

    internal GrainTransactions(IServiceProvider services)
    {
        var id = services.GetRequiredService<IOptions<ClusterOptions>>().Value.ServiceId;
        Name = id.Length <= MaxServiceId ? EnlistedDatabase.GrainsPrefix + id : throw new OrleansConfigurationException(
            $"UseGrainKeeperTransactions needs a ServiceId of at most {MaxServiceId} characters: shorten it");
        Services = services;
        Agent = services.GetRequiredService<ITransactionAgent>();
        Exceptions = services.GetRequiredService<Serializer<OrleansTransactionAbortedException>>();
    }

    /// <summary>The name of these grains in outcomes and <c>gk tx</c>: <c>orleans:</c> and the ServiceId.</summary>
    public string Name { get; }

    internal IServiceProvider Services { get; }

    internal ITransactionAgent Agent { get; }

    internal Serializer<OrleansTransactionAbortedException> Exceptions { get; }

    internal IGrainFactory Factory => field ??= Services.GetRequiredService<IGrainFactory>();

    Task IEnlistableGrains.EnlistAsync(
        TransactionBuilder transaction, Func<Task> calls, CancellationToken cancellationToken) =>
        transaction.EnlistAsync(this, calls, cancellationToken);

    /// <summary>Logs the first occurrence of a problem, which must be a constant text.</summary>
    internal void WarnOnce(string problem, Exception? cause = null)
    {
        if (_warned.TryAdd(problem, true))
        {
            Services.GetRequiredService<ILogger<GrainTransactions>>()
                .LogWarning(cause, "{Grains}: {Problem}. This warning appears once", Name, problem);
        }
    }
}
