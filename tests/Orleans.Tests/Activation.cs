using Orleans.Serialization.Invocation;

namespace GrainKeeper.Orleans.Tests;

/// <summary>A fake activation with only the members that grain directories and storage use.</summary>
/// <param name="address">Its address.</param>
internal sealed class Activation(GrainAddress address) : IGrainContext
{
    private readonly Dictionary<Type, object?> _components = [];

    public GrainAddress Address => address;

    public GrainId GrainId => Address.GrainId;

    public ActivationId ActivationId => Address.ActivationId;

    public GrainReference GrainReference => throw new NotSupportedException();

    public object? GrainInstance => null;

    public IServiceProvider ActivationServices => throw new NotSupportedException();

    public IGrainLifecycle ObservableLifecycle => throw new NotSupportedException();

    public IWorkItemScheduler Scheduler => throw new NotSupportedException();

    public Task Deactivated => throw new NotSupportedException();

    public void SetComponent<TComponent>(TComponent? value)
        where TComponent : class => _components[typeof(TComponent)] = value;

    object? ITargetHolder.GetComponent(Type componentType) => _components.GetValueOrDefault(componentType);

    public object? GetTarget() => null;

    public void ReceiveMessage(object message) => throw new NotSupportedException();

    public void Activate(Dictionary<string, object>? requestContext, CancellationToken cancellationToken) => throw new NotSupportedException();

    public void Deactivate(DeactivationReason deactivationReason, CancellationToken cancellationToken) => throw new NotSupportedException();

    public void Rehydrate(IRehydrationContext context) => throw new NotSupportedException();

    public void Migrate(Dictionary<string, object>? requestContext, CancellationToken cancellationToken) => throw new NotSupportedException();

    public bool Equals(IGrainContext? other) => ReferenceEquals(this, other);

    public override bool Equals(object? obj) => ReferenceEquals(this, obj);

    public override int GetHashCode() => ActivationId.GetHashCode();
}
