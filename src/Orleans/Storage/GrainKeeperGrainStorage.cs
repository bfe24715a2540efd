using GrainKeeper.Common.Transactions;
using GrainKeeper.Client.Transactions;
using GrainKeeper.Orleans.Nodes;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Serialization.Serializers;
using Orleans.Storage;

namespace GrainKeeper.Orleans.Storage;

/// <summary>Orleans' grain storage: a node for each state.</summary>
/// <remarks>
/// States are read linearizably. An ETag repeats only after 2^32 changes. A write above the servers' jute.maxbuffer
/// fails at once.
/// </remarks>
/// <param name="name">The provider's name.</param>
/// <param name="options">The provider's options.</param>
/// <param name="nodes">The nodes of the service.</param>
/// <param name="cluster">Contains the id of the service.</param>
/// <param name="activators">Create states that were never stored.</param>
/// <param name="context">Returns the context of the caller: the activation that writes.</param>
/// <param name="logger">Receives a warning if states of Orleans' transactions are not protected.</param>
internal sealed class GrainKeeperGrainStorage(
    string name, GrainKeeperGrainStorageOptions options, ProviderNamespace nodes, IOptions<ClusterOptions> cluster, IActivatorProvider activators, Func<IGrainContext?> context, ILogger<GrainKeeperGrainStorage> logger)
    : IGrainStorage, ILifecycleParticipant<ISiloLifecycle>
{
    /// <summary>
    /// The bytes reserved for the parts of a request other than the state: two paths, an ACL and numbers. A request
    /// that also checks the activation's registration needs twice as many.
    /// </summary>
    private const int RequestOverhead = 1024;

    private readonly NodeTable _table = new(nodes, $"storage-{NodeNameEncoder.Of(name)}", hasLargeEntries: true);

    private int _warned;

    public void Participate(ISiloLifecycle lifecycle) => nodes.ConnectAtSiloStart(lifecycle, $"{nameof(GrainKeeperGrainStorage)} {name}");

    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        if (ParticipantOf<T>(grainId) is { } participant)
        {
            var writer = WriterOf<T>(stateName, grainId);
            var limit = Math.Min(nodes.MaxRequestSize, await _table.ServerLimit.GetAsync(CancellationToken.None));
            participant.Verify = state => Serialize(stateName, grainId, state, writer, limit);
        }

        var entry = await _table.ReadAsync(EntryKey.Of(grainId, stateName));
        grainState.State = entry?.Data is { } data ? options.GrainStorageSerializer.Deserialize<T>(new BinaryData(data)) ?? New<T>() : New<T>();
        grainState.RecordExists = entry?.Data is not null;
        grainState.ETag = entry?.Tag.ToString();
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var writer = WriterOf<T>(stateName, grainId);
        var data = Serialize(stateName, grainId, grainState.State, writer, nodes.MaxRequestSize);
        var key = EntryKey.Of(grainId, stateName);

        // A JournaledGrain repeats a failed write for ever. So its event is stored, and then the work fails.
        if (typeof(T).Namespace?.StartsWith("Orleans.EventSourcing.", StringComparison.Ordinal) == true
            && AmbientWork.RefuseWrite($"the events of grain {grainId}") is not null)
        {
            AmbientWork.Leave();
        }

        var written = grainState.ETag is null
            ? await _table.CreateAsync(key, data, writer)
            : EntryETag.Parse(grainState.ETag) is { } seen ? await _table.ReplaceAsync(key, seen, data, writer) : null;
        grainState.ETag = written?.Tag.ToString() ?? throw await ConflictAsync("written", stateName, grainId, grainState.ETag, writer);
        grainState.RecordExists = true;
    }

    public async Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var writer = WriterOf<T>(stateName, grainId);
        var key = EntryKey.Of(grainId, stateName);
        if (grainState.ETag is null)
        {
            // The state does not exist, so there is nothing to clear unless another activation has written it in the meantime.
            if (await _table.ReadAsync(key) is not null)
            {
                throw await ConflictAsync("cleared", stateName, grainId, null, writer);
            }
        }
        else
        {
            var seen = EntryETag.Parse(grainState.ETag);
            var tag = seen is null
                ? null
                : options.DeleteStateOnClear ? await _table.DeleteAsync(key, seen.Value, writer) ? seen : null : (await _table.ReplaceAsync(key, seen.Value, null, writer))?.Tag;
            if (tag is null)
            {
                throw await ConflictAsync("cleared", stateName, grainId, grainState.ETag, writer);
            }

            grainState.ETag = options.DeleteStateOnClear ? null : tag.ToString();
        }

        grainState.State = New<T>();
        grainState.RecordExists = false;
    }

    private ReadOnlyMemory<byte> Serialize<T>(
        string stateName, GrainId grainId, T state, GrainRegistration? writer, int limit)
    {
        var data = options.GrainStorageSerializer.Serialize(state).ToMemory();
        var max = limit - (writer is null ? RequestOverhead : 2 * RequestOverhead);
        if (data.Length > max)
        {
            throw new OrleansException(
                $"The state {stateName} of grain {grainId} has {data.Length} bytes, but GrainKeeper stores at most "
                    + $"{max} in one node: reduce the state, or raise jute.maxbuffer on all servers, then MaxFrame "
                    + "in the settings that contain the client's Servers");
        }

        return data;
    }

    /// <summary>Returns null unless the caller is a participant of transactions, and this is its state.</summary>
    private ParticipantStorageCheck<T>? ParticipantOf<T>(GrainId grainId) =>
        context() is { } caller && caller.GrainId == grainId ? caller.GetComponent<ParticipantStorageCheck<T>>() : null;

    /// <summary>
    /// Returns the grain directory registration that a write must check; null if it needs no check. Writes of Orleans' transactional states
    /// always check the registration if the grain has one. The reason is that Orleans lets a new activation treat a transaction as aborted
    /// if it finds no commit record, and writes nothing that would prevent the previous activation from still committing that transaction.
    /// </summary>
    private GrainRegistration? WriterOf<T>(string stateName, GrainId grainId)
    {
        if (!options.EnforceSingleActivation && !StateKind<T>.IsTransactional)
        {
            return null;
        }

        var registration = context() is { } caller && caller.GrainId == grainId ? caller.GetComponent<GrainRegistration>() : null;
        if (registration?.Client == nodes.Client)
        {
            return registration;
        }

        if (ParticipantOf<T>(grainId) is not null)
        {
            // Its claim at the leader and the ETag exclude other activations, so it needs no directory.
            return null;
        }

        if (options.EnforceSingleActivation)
        {
            throw new OrleansException(
                $"The state {stateName} of grain {grainId} cannot be changed: the provider {name} has the option {nameof(options.EnforceSingleActivation)}, which requires the activation to be registered in a grain directory of GrainKeeper with the same Client options. A stateless worker is not registered, and a grain with another [GrainDirectory] is registered elsewhere: store its state with a provider without this option");
        }

        if (Interlocked.Exchange(ref _warned, 1) == 0)
        {
            logger.LogWarning(
                "After a failure one grain can commit a transaction that another one aborts, for example {Grain}: its state {State} is stored by the provider {Name}, but its activation is not in a grain directory of GrainKeeper with the same Client options. Call AddGrainKeeperGrainDirectory(), and use the same Client options for both",
                grainId,
                stateName,
                name);
        }

        return null;
    }

    private async Task<InconsistentStateException> ConflictAsync(string what, string stateName, GrainId grainId, string? eTag, GrainRegistration? writer)
    {
        var stored = (await _table.ReadAsync(EntryKey.Of(grainId, stateName)))?.Tag.ToString() ?? "none";
        var seen = eTag ?? "none";
        var reason = writer is null || await writer.ChecksAsync(isOutdated: true, CancellationToken.None) is not null
            ? "another activation has changed it"
            : "this activation is no longer registered in the grain directory, because another one has replaced it or its silo was declared dead";
        return new InconsistentStateException(
            $"The state {stateName} of grain {grainId} of service {cluster.Value.ServiceId} was not {what} by the provider {name}: {reason}; the stored ETag is {stored}, the activation has {seen}", stored, seen);
    }

    private T New<T>() => activators.GetActivator<T>().Create();

    private static class StateKind<T>
    {
        /// <summary>Whether Orleans' transactions store this type. Only programs with transactions have the package that contains it.</summary>
        public static readonly bool IsTransactional = typeof(T).FullName?.StartsWith("Orleans.Transactions.", StringComparison.Ordinal) == true;
    }
}
