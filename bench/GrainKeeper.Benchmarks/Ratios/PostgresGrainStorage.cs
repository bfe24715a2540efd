using System.Globalization;
using Npgsql;
using Orleans.Serialization;
using Orleans.Storage;

namespace GrainKeeper.Benchmarks.Ratios;

/// <summary>
/// The durable storage of both kinds of accounts: a row for each state, in Orleans' binary format, which one prepared
/// statement writes. The table is <c>states (key text primary key, version bigint, data bytea)</c>.
/// </summary>
internal sealed class PostgresGrainStorage(NpgsqlDataSource source, Serializer serializer) : IGrainStorage
{
    private const string Write = "insert into states values ($1, $2 + 1, $3) on conflict (key) "
        + "do update set version = $2 + 1, data = $3 where states.version = $2";

    public async Task ReadStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        await using var command = source.CreateCommand("select version, data from states where key = $1");
        command.Parameters.AddWithValue($"{grainId}/{stateName}");
        await using var reader = await command.ExecuteReaderAsync();
        grainState.RecordExists = await reader.ReadAsync();
        (grainState.ETag, grainState.State) = grainState.RecordExists
            ? (reader.GetInt64(0).ToString(CultureInfo.InvariantCulture), serializer.Deserialize<T>((byte[])reader[1]))
            : (null, Activator.CreateInstance<T>());
    }

    public async Task WriteStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState)
    {
        var version = long.Parse(grainState.ETag ?? "0", CultureInfo.InvariantCulture);
        await using var command = source.CreateCommand(Write);
        command.Parameters.AddWithValue($"{grainId}/{stateName}");
        command.Parameters.AddWithValue(version);
        command.Parameters.AddWithValue(serializer.SerializeToArray(grainState.State));
        if (await command.ExecuteNonQueryAsync().ConfigureAwait(false) != 1)
        {
            throw new InconsistentStateException($"another activation has written the state of {grainId}");
        }

        (grainState.ETag, grainState.RecordExists) = ((version + 1).ToString(CultureInfo.InvariantCulture), true);
    }

    public Task ClearStateAsync<T>(string stateName, GrainId grainId, IGrainState<T> grainState) =>
        throw new NotSupportedException("the benchmark clears no state");
}
