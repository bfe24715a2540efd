namespace GrainKeeper.Client.Telemetry;

/// <summary>The request that the asynchronous flow serves. The record of a transaction names its route.</summary>
internal abstract class AmbientRequest
{
    private static readonly AsyncLocal<AmbientRequest?> _current = new();

    /// <summary>Null outside of a web host. A new value lasts until the nearest async method returns.</summary>
    public static AmbientRequest? Current
    {
        get => _current.Value;
        set => _current.Value = value;
    }

    /// <summary>Whether the running request has begun a work that it has not seen commit.</summary>
    public bool HasUncommittedWork { get; set; }

    /// <summary>The method and the endpoint's pattern; null without an endpoint, and after the request.</summary>
    public abstract string? Route { get; }
}
