using System.Collections.Immutable;
using System.Text.Json;

namespace GrainKeeper.Client.Json;

/// <summary>The JSON options of the process's latest clients, for calls that do not know their client.</summary>
/// <remarks>
/// SetJson and CreateJson must capture their value before the program changes it. So they encode it at once by the
/// default rule, and with each of these options. A client with other options encodes the value only when it uses the
/// operation.
/// </remarks>
internal static class KnownOptions
{
    // Each one costs an encoding for each tree operation.
    private const int MaxCount = 4;

    private static ImmutableArray<JsonSerializerOptions> _all = [];

    /// <summary>The options. Empty in a program that does not use the client option.</summary>
    public static ImmutableArray<JsonSerializerOptions> All => _all;

    /// <summary>Notes the options of a new client. Thread-safe.</summary>
    public static void Add(JsonSerializerOptions? options)
    {
        if (options is not null)
        {
            ImmutableInterlocked.Update(ref _all, all => [options, .. all.Remove(options).Take(MaxCount - 1)]);
        }
    }
}
