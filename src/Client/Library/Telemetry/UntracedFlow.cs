using System.Diagnostics;

namespace GrainKeeper.Client.Telemetry;

/// <summary>Keeps a loop that polls out of the program's traces.</summary>
internal static class UntracedFlow
{
    private const string Name = "GrainKeeper.Untraced";

    /// <summary>Whether the caller is a part of such a loop.</summary>
    public static bool IsCurrent => Activity.Current?.OperationName == Name;

    // This package does not depend on OpenTelemetry.
    private static Func<bool, IDisposable>? SuppressOpenTelemetry =>
        Type.GetType("OpenTelemetry.SuppressInstrumentationScope, OpenTelemetry")
            ?.GetMethod("Begin", [typeof(bool)])?.CreateDelegate<Func<bool, IDisposable>>();

    /// <summary>
    /// Runs a loop below a span that is not sampled, so that samplers which follow the parent drop the spans of the
    /// drivers. OpenTelemetry drops them with any sampler.
    /// </summary>
    public static async Task RunAsync(Func<Task> loop)
    {
        using var parent = new Activity(Name).Start();
        using var suppression = SuppressOpenTelemetry?.Invoke(true);
        await loop().ConfigureAwait(false);
    }
}
