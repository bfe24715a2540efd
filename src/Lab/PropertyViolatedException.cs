namespace GrainKeeper.Lab;

/// <summary>A required property is violated: the run has found a defect.</summary>
/// <param name="property">The property's short name.</param>
/// <param name="message">The observed violation.</param>
internal sealed class PropertyViolatedException(string property, string message) : Exception($"{property}: {message}")
{
    /// <summary>The property's short name.</summary>
    public string Property { get; } = property;
}
