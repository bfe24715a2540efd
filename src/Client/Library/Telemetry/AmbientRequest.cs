using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Telemetry;

/// <summary>The request that the asynchronous flow serves. The record of a transaction names its route.</summary>
internal abstract class AmbientRequest
{
    /// <summary>Null outside of a web host. A new value lasts until the nearest async method returns.</summary>
    public static AmbientRequest? Current
    {
        get => WorkScope.Current.Request;
        set => WorkScope.Current = WorkScope.Current with { Request = value };
    }

    /// <summary>Whether the request still runs, and has the token of a transaction.</summary>
    public bool CarriesTransaction { get; set; }

    /// <summary>Whether the running request has begun a work that it has not seen commit.</summary>
    public bool HasUncommittedWork { get; set; }

    /// <summary>The method and the endpoint's pattern; null without an endpoint, and after the request.</summary>
    public abstract string? Route { get; }
}
